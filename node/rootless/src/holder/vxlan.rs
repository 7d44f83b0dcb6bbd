//! Completes the checksum inside a VXLAN packet.
//!
//! A sender leaves it to the network card, and veth and virtio links have none. The kernel remembers that for its own VXLAN
//! socket, but not for a packet that passes through the relay.

/// After the VXLAN header and two MAC addresses.
const ETHER_TYPE: usize = 20;

/// Returns `None` if the packet needs no change.
pub fn complete_checksum(packet: &mut [u8]) -> Option<()> {
    let (kind, ip) = packet.get_mut(ETHER_TYPE..)?.split_first_chunk_mut()?;
    let (header_bytes, protocol, addresses) = match i32::from(u16::from_be_bytes(*kind)) {
        // Fragments are checksummed before they are split.
        libc::ETH_P_IP if sum(ip.get(6..8)?, 0) & 0x3fff == 0 => (usize::from(ip[0] & 0xf) * 4, 9, 12..20),
        libc::ETH_P_IPV6 => (40, 6, 8..40),
        _ => return None,
    };
    let (header, segment) = ip.split_at_mut_checked(header_bytes)?;
    let protocol = *header.get(protocol)?;
    let field = match i32::from(protocol) {
        libc::IPPROTO_TCP => 16..18,
        libc::IPPROTO_UDP => 6..8,
        _ => return None,
    };
    // An incomplete checksum covers only the pseudo-header.
    let partial = sum(header.get(addresses)?, u64::from(protocol) + segment.len() as u64);
    (*segment.get(field.clone())? == partial.to_be_bytes()).then(|| {
        let checksum = match !sum(segment, 0) {
            0 => u16::MAX,
            checksum => checksum,
        };
        segment[field].copy_from_slice(&checksum.to_be_bytes());
    })
}

/// The ones' complement sum of RFC 1071.
fn sum(bytes: &[u8], mut total: u64) -> u16 {
    let (words, rest) = bytes.as_chunks::<2>();
    for word in words {
        total += u64::from(u16::from_be_bytes(*word));
    }
    total += rest.first().map_or(0, |byte| u64::from(*byte) << 8);
    while total > 0xffff {
        total = (total & 0xffff) + (total >> 16);
    }
    total as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One byte of UDP from 10.0.0.1 to 10.0.0.2.
    fn packet(checksum: u16) -> Vec<u8> {
        let ip = [
            8, 0, 0x45, 0, 0, 29, 0, 0, 0x40, 0, 64, 17, 0, 0, 10, 0, 0, 1, 10, 0, 0, 2,
        ];
        [
            &[0; ETHER_TYPE][..],
            &ip,
            &[0, 1, 0, 2, 0, 9],
            &checksum.to_be_bytes(),
            &[1],
        ]
        .concat()
    }

    #[test]
    fn only_an_incomplete_checksum_changes() {
        for (before, after) in [(0x141d, 0xead6), (0xead6, 0xead6), (0x1234, 0x1234), (0, 0)] {
            let mut bytes = packet(before);
            complete_checksum(&mut bytes);
            assert_eq!(bytes, packet(after));
        }
    }

    #[test]
    fn mutated_packets_cause_no_panic() {
        shoal_tests_mutate::mutations(&[packet(0x141d)], 5000, |bytes| {
            complete_checksum(&mut bytes.to_vec());
        });
    }
}
