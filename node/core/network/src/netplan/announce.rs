//! Unsolicited ARP requests and neighbour advertisements. They tell neighbours that an IP address has a new MAC address.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;
use std::time::Duration;

const COUNT: &str = "com.docker.network.advertise_addr_nmsgs";
const INTERVAL: &str = "com.docker.network.advertise_addr_ms";
const COUNT_RANGE: RangeInclusive<i64> = 0..=3;
const INTERVAL_RANGE_MS: RangeInclusive<i64> = 100..=2000;

const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const ICMPV6: u8 = 58;

/// How often a new interface announces its addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Schedule {
    pub count: u64,
    pub interval: Duration,
}

impl Default for Schedule {
    fn default() -> Self {
        Schedule {
            count: 3,
            interval: Duration::from_secs(1),
        }
    }
}

impl Schedule {
    /// Reads the options of a network of any driver.
    pub fn parse(options: &BTreeMap<String, String>) -> Result<Schedule, String> {
        let number = |key: &str, unit: &str, range: RangeInclusive<i64>| {
            let Some(text) = options.get(key) else {
                return Ok(None);
            };
            match text.parse::<i64>() {
                Ok(number) if range.contains(&number) => Ok(Some(number.unsigned_abs())),
                Ok(_) => Err(format!(
                    "{key} must be in the range {} to {}",
                    range.start(),
                    range.end()
                )),
                Err(_) => Err(format!("value for option {key} {text:?} must be {unit}")),
            }
        };
        let count = number(COUNT, "an integer", COUNT_RANGE)?;
        let interval = number(INTERVAL, "integer milliseconds", INTERVAL_RANGE_MS)?;
        let default = Schedule::default();
        Ok(Schedule {
            count: count.unwrap_or(default.count),
            interval: interval.map_or(default.interval, Duration::from_millis),
        })
    }
}

/// An Ethernet frame without its source address, which the kernel adds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    pub destination: [u8; 6],
    pub ether_type: u16,
    pub payload: Vec<u8>,
}

/// Builds the frame that announces `address` at `mac`.
pub fn frame(address: IpAddr, mac: [u8; 6]) -> Frame {
    match address {
        IpAddr::V4(address) => arp_request(address, mac),
        IpAddr::V6(address) => neighbour_advertisement(address, mac),
    }
}

/// RFC 5227, section 2.3: a request whose sender and target are the same address.
fn arp_request(address: Ipv4Addr, mac: [u8; 6]) -> Frame {
    // Ethernet, IPv4, the lengths of their addresses, request.
    let header = [0, 1, 8, 0, 6, 4, 0, 1];
    Frame {
        destination: [0xff; 6],
        ether_type: 0x0806,
        payload: [&header[..], &mac, &address.octets(), &[0; 6], &address.octets()].concat(),
    }
}

/// RFC 4861, section 7.2.6.
fn neighbour_advertisement(address: Ipv6Addr, mac: [u8; 6]) -> Frame {
    // Type, code, checksum, the Override flag. The option is the target's link-layer address.
    let header = [136, 0, 0, 0, 0x20, 0, 0, 0];
    let mut message = [&header[..], &address.octets(), &[2, 1], &mac].concat();
    let length = message.len() as u8;
    let addresses = [address.octets(), ALL_NODES.octets()].concat();
    let pseudo_header = [&addresses[..], &[0, 0, 0, length, 0, 0, 0, ICMPV6]].concat();
    let sum = checksum(&[&pseudo_header[..], &message].concat());
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    // Receivers drop it unless the hop limit is 255.
    let ip_header = [0x60, 0, 0, 0, 0, length, ICMPV6, 255];
    Frame {
        destination: [0x33, 0x33, 0, 0, 0, 1],
        ether_type: 0x86dd,
        payload: [&ip_header[..], &addresses, &message].concat(),
    }
}

/// The Internet checksum of an even number of bytes.
fn checksum(bytes: &[u8]) -> u16 {
    let word = |pair: &[u8; 2]| u32::from(u16::from_be_bytes(*pair));
    let mut sum: u32 = bytes.as_chunks().0.iter().map(word).sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !(sum as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_set_count_and_interval_within_bounds() {
        let parse = |key: &str, value: &str| Schedule::parse(&[(key.into(), value.into())].into());
        assert_eq!(parse("other", "x"), Ok(Schedule::default()));
        assert_eq!(parse(COUNT, "0").unwrap().count, 0);
        assert_eq!(parse(INTERVAL, "100").unwrap().interval.as_millis(), 100);
        for (key, value, why) in [
            (COUNT, "4", "must be in the range 0 to 3"),
            (COUNT, "-1", "must be in the range 0 to 3"),
            (COUNT, "", "\"\" must be an integer"),
            (INTERVAL, "99", "must be in the range 100 to 2000"),
            (INTERVAL, "2001", "must be in the range 100 to 2000"),
            (INTERVAL, "1s", "\"1s\" must be integer milliseconds"),
        ] {
            let error = parse(key, value).unwrap_err();
            assert!(error.ends_with(&format!("{key} {why}")), "{error}");
        }
    }
}
