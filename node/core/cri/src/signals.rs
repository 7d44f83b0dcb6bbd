//! The CRI's enum of stop signals: 0 for the default, the named signals in alphabetical order, then the real-time ones.

use crate::{Result, refuse};
use shoal_node_core_host::signals;

const NAMED: &str = "ABRT ALRM BUS CHLD CLD CONT FPE HUP ILL INT IO IOT KILL PIPE POLL PROF PWR QUIT SEGV STKFLT STOP SYS TERM \
                     TRAP TSTP TTIN TTOU URG USR1 USR2 VTALRM WINCH XCPU XFSZ";

/// Pairs of the enum's value and Linux's number.
fn all() -> impl Iterator<Item = (i32, i32)> {
    (1..).zip(NAMED.split(' ').filter_map(signals::number).chain(34..=64))
}

pub fn to_linux(value: i32) -> Result<Option<i32>> {
    match all().find(|pair| pair.0 == value) {
        None if value != 0 => refuse(format!("unknown stop signal {value}")),
        found => Ok(found.map(|pair| pair.1)),
    }
}

pub fn from_linux(number: i32) -> i32 {
    all().find(|pair| pair.1 == number).map_or(0, |pair| pair.0)
}
