//! Chooses a MAC address that no other interface on the network has.

type Mac = [u8; 6];

/// The first byte, or two, of what [`super::mac_of`] derives.
fn is_generated(mac: Mac) -> bool {
    matches!(mac, [0x02, 0x42, ..] | [0x06, ..])
}

/// Returns `wanted` if it is free. A generated address gives way to a random one, also if it was requested: updaters copy
/// it from `inspect` into a container that then gets another IP address. `None` if a user's own address is in use.
pub fn choose_mac(
    wanted: Mac,
    is_used: impl Fn(Mac) -> bool,
    mut random: impl FnMut() -> [u8; 4],
) -> Option<Mac> {
    let mut mac = wanted;
    while is_used(mac) {
        if !is_generated(mac) {
            return None;
        }
        let [a, b, c, d] = random();
        mac = [0x02, 0x42, a, b, c, d];
    }
    Some(mac)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::netplan::mac_of;

    #[test]
    fn an_address_in_use_is_never_chosen() {
        let [v4, v6] = ["172.17.0.2", "fd00::2"].map(|ip| mac_of(ip.parse().unwrap()));
        let own = [0x02, 0, 0, 0, 0, 1];
        let choose = |wanted| {
            let mut draws = [[172, 17, 0, 2], [1, 2, 3, 4]].into_iter();
            choose_mac(
                wanted,
                |mac| [v4, v6, own].contains(&mac),
                || draws.next().unwrap(),
            )
        };
        assert_eq!(choose([0x02, 0x42, 9, 9, 9, 9]), Some([0x02, 0x42, 9, 9, 9, 9]));
        assert_eq!(choose(v4), Some([0x02, 0x42, 1, 2, 3, 4]));
        assert_eq!(choose(v6), Some([0x02, 0x42, 1, 2, 3, 4]));
        assert_eq!(choose(own), None);
    }
}
