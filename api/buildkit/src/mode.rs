//! File modes as Go writes them.

const DIRECTORY: u32 = 1 << 31;
const SYMLINK: u32 = 1 << 27;
const DEVICE: u32 = 1 << 26;
const FIFO: u32 = 1 << 25;
const SOCKET: u32 = 1 << 24;
const SETUID: u32 = 1 << 23;
const SETGID: u32 = 1 << 22;
const CHARACTER: u32 = 1 << 21;
const STICKY: u32 = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    File,
    Directory,
    Symlink,
    Fifo,
    Socket,
    BlockDevice,
    CharacterDevice,
}

/// None for a mode of two kinds, or of one that is unknown.
pub fn kind(mode: u32) -> Option<Kind> {
    let special = SETUID | SETGID | STICKY | 0o777;
    Some(match mode & !special {
        0 => Kind::File,
        DIRECTORY => Kind::Directory,
        SYMLINK => Kind::Symlink,
        FIFO => Kind::Fifo,
        SOCKET => Kind::Socket,
        DEVICE => Kind::BlockDevice,
        other if other == DEVICE | CHARACTER => Kind::CharacterDevice,
        _ => return None,
    })
}

/// The kernel's permission bits.
pub fn permissions(mode: u32) -> u32 {
    let bit = |bit, is| if mode & bit != 0 { is } else { 0 };
    (mode & 0o777) | bit(SETUID, 0o4000) | bit(SETGID, 0o2000) | bit(STICKY, 0o1000)
}

/// From the kernel's `st_mode`.
pub fn of(st_mode: u32) -> u32 {
    let bit = |bit, is| if st_mode & bit != 0 { is } else { 0 };
    let kind = match st_mode & 0o170_000 {
        0o040_000 => DIRECTORY,
        0o120_000 => SYMLINK,
        0o010_000 => FIFO,
        0o140_000 => SOCKET,
        0o060_000 => DEVICE,
        0o020_000 => DEVICE | CHARACTER,
        _ => 0,
    };
    kind | (st_mode & 0o777) | bit(0o4000, SETUID) | bit(0o2000, SETGID) | bit(0o1000, STICKY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_are_gos() {
        assert_eq!(of(0o040_755), 2_147_484_141);
        assert_eq!(of(0o120_777), 134_218_239);
        assert_eq!(of(0o100_644), 420);
        for st_mode in [0o104_755, 0o043_777, 0o020_600, 0o060_660, 0o010_644] {
            assert_eq!(permissions(of(st_mode)), st_mode & 0o7777);
        }
        assert_eq!(kind(of(0o020_600)), Some(Kind::CharacterDevice));
        assert_eq!(kind(DIRECTORY | SYMLINK), None);
    }
}
