//! Reads where the host's own servers listen.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::net::IpAddr;
use std::path::PathBuf;

use shoal_node_core_network::netplan::Protocol;
use shoal_node_core_network::overlay::host_ports::Port;

const SSH_FILE: &str = "/etc/ssh/sshd_config";
const SSH_FOLDERS: [&str; 3] = [
    "/etc/ssh/sshd_config.d",
    "/etc/systemd/system/ssh.socket.d",
    "/etc/systemd/system/sshd.socket.d",
];
const STATE_LISTEN: &str = "0A";

pub(super) fn ssh_config() -> String {
    let entries = SSH_FOLDERS.into_iter().flat_map(fs::read_dir).flatten().flatten();
    let paths = entries.map(|entry| entry.path()).chain([PathBuf::from(SSH_FILE)]);
    let files: Vec<Vec<u8>> = paths.flat_map(fs::read).collect();
    String::from_utf8_lossy(&files.join(&b'\n')).into_owned()
}

/// The addresses of one family on which the port is bound.
pub(super) fn of((protocol, port): Port, v6: bool) -> Vec<IpAddr> {
    let family = if v6 { "6" } else { "" };
    let Ok(file) = File::open(format!("/proc/thread-self/net/{protocol}{family}")) else {
        return Vec::new();
    };
    let suffix = format!(":{port:04X}");
    let lines = BufReader::new(file).lines().map_while(Result::ok).skip(1);
    lines
        // Listeners come before the connections, which may be very many.
        .take_while(|line| protocol != Protocol::Tcp || line.split_whitespace().nth(3) == Some(STATE_LISTEN))
        .filter_map(|line| parse_address(line.split_whitespace().nth(1)?.strip_suffix(suffix.as_str())?))
        .collect()
}

/// The kernel prints words of 32 bits in the host's byte order.
fn parse_address(hex: &str) -> Option<IpAddr> {
    let mut octets: Vec<u8> = Vec::new();
    for at in (0..hex.len()).step_by(8) {
        octets.extend(u32::from_str_radix(hex.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    Some(crate::expression::address(&octets)?.to_canonical())
}
