//! The counters of all veths at once.
//!
//! `/proc/net/dev` is a tenth of the size of a netlink dump of the links, and reading it takes neither the kernel's RTNL lock
//! nor the socket that a container's start needs.

use std::collections::HashMap;

use shoal_node_os::netns::in_engine;

use super::Counters;
use crate::error::{Error, Result};

const FILE: &str = "/proc/thread-self/net/dev";

/// The traffic of the host's interfaces at one moment.
#[derive(Debug, Default)]
pub struct Traffic(HashMap<String, Counters>);

impl Traffic {
    /// Of the calling thread's network namespace.
    pub fn read() -> Result<Traffic> {
        let bytes = in_engine(|| std::fs::read(FILE)).map_err(|e| Error::io(format!("read {FILE}"), e))?;
        let text = String::from_utf8_lossy(&bytes);
        Ok(Traffic(text.lines().filter_map(parse).collect()))
    }

    /// The traffic over a veth, seen from its container.
    pub fn of_peer(&self, host_link: &str) -> Option<Counters> {
        self.0.get(host_link).copied()
    }
}

/// A line has eight columns for each direction. What the host's end receives is what the container transmits.
fn parse(line: &str) -> Option<(String, Counters)> {
    let (name, columns) = line.split_once(':')?;
    let mut columns = columns.split_ascii_whitespace();
    let mut numbers = [0; 12];
    for number in &mut numbers {
        *number = columns.next()?.parse().ok()?;
    }
    let [
        tx_bytes,
        tx_packets,
        tx_errors,
        tx_dropped,
        ..,
        rx_bytes,
        rx_packets,
        rx_errors,
        rx_dropped,
    ] = numbers;
    let counters = Counters {
        rx_bytes,
        rx_packets,
        rx_errors,
        rx_dropped,
        tx_bytes,
        tx_packets,
        tx_errors,
        tx_dropped,
    };
    Some((name.trim_start().to_owned(), counters))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directions_are_those_of_the_container() {
        let (name, counters) = parse(" veth1:12345678901 2 3 4 0 0 0 0   5 6 7 8 0 0 0 0").unwrap();
        assert_eq!(name, "veth1");
        assert_eq!((counters.tx_bytes, counters.tx_dropped), (12_345_678_901, 4));
        assert_eq!((counters.rx_bytes, counters.rx_dropped), (5, 8));
        assert!(Traffic::read().unwrap().of_peer("lo").is_some());
    }
}
