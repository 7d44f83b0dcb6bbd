//! Translates addresses in the tunnel of a rootless node. Peers expect the node's address, which its engine's namespace lacks.

use std::net::Ipv4Addr;

/// Offsets in an IPv4 header.
pub(super) const SOURCE: usize = 12;
pub(super) const TARGET: usize = 16;
const HEADER_BYTES: usize = 20;

/// Replaces an address of a UDP packet over IPv4 without options. Other packets stay as they are.
pub(super) fn set_address(packet: &mut [u8], offset: usize, address: Ipv4Addr) {
    let Some((header, payload)) = packet.split_first_chunk_mut::<HEADER_BYTES>() else {
        return;
    };
    if header[0] != 0x45 || i32::from(header[9]) != libc::IPPROTO_UDP {
        return;
    }
    header[offset..offset + 4].copy_from_slice(&address.octets());
    header[10..12].fill(0);
    let sum: u32 = header
        .chunks(2)
        .map(|word| u32::from(word[0]) << 8 | u32::from(word[1]))
        .sum();
    let sum = (sum & 0xffff) + (sum >> 16);
    header[10..12].copy_from_slice(&(!((sum + (sum >> 16)) as u16)).to_be_bytes());
    // UDP's checksum is optional, and the tunnel authenticates the packet.
    let is_first_fragment = header[6] & 0x1f == 0 && header[7] == 0;
    if let Some(checksum) = payload.get_mut(6..8).filter(|_| is_first_fragment) {
        checksum.fill(0);
    }
}
