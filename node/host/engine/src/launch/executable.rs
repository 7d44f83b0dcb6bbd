//! What the kernel needs to execute a file, from the file's first bytes.

/// The headers of an ELF file and its interpreter's name are in its first page.
pub const HEAD_BYTES: usize = 4096;
/// The kernel reads no more of a script's first line.
const LINE_BYTES: usize = 255;
const PT_INTERP: usize = 3;
const MACHINES: [(usize, &str); 2] = [(62, "x86_64"), (183, "aarch64")];
const REGISTERED: &str = "/proc/sys/fs/binfmt_misc";

#[derive(PartialEq, Eq, Debug)]
pub enum Need<'a> {
    /// A path, and the argument that a script gives it.
    Interpreter(&'a str, &'a str),
    Architecture(&'static str),
}

/// `None` if it needs nothing, or is of a kind that is not known here.
pub fn need(head: &[u8]) -> Option<Need<'_>> {
    if let Some(script) = head.strip_prefix(b"#!") {
        let end = script
            .iter()
            .take(LINE_BYTES - 2)
            .position(|byte| *byte == b'\n')?;
        // A carriage return is part of the name, which is why scripts with Windows line endings fail.
        let line = str::from_utf8(&script[..end]).ok()?.trim_matches([' ', '\t']);
        let (path, argument) = line.split_once([' ', '\t']).unwrap_or((line, ""));
        return (!path.is_empty()).then(|| Need::Interpreter(path, argument.trim_matches([' ', '\t'])));
    }
    // 64 bits, little-endian.
    head.strip_prefix(b"\x7fELF\x02\x01")?;
    let number = |at: usize, bytes: usize| {
        let bytes = head.get(at..at.checked_add(bytes)?)?.iter().rev();
        usize::try_from(bytes.fold(0u64, |sum, byte| sum << 8 | u64::from(*byte))).ok()
    };
    let (_, architecture) = MACHINES
        .iter()
        .find(|(machine, _)| number(18, 2) == Some(*machine))?;
    if *architecture != std::env::consts::ARCH {
        return Some(Need::Architecture(architecture));
    }
    let (table, size) = (number(32, 8)?, number(54, 2)?);
    let mut headers = (0..number(56, 2)?).map_while(|index| table.checked_add(index * size));
    let header = headers.find(|at| number(*at, 4) == Some(PT_INTERP))?;
    let name = head.get(number(header + 8, 8)?..)?;
    let name = std::ffi::CStr::from_bytes_until_nul(name).ok()?;
    Some(Need::Interpreter(name.to_str().ok()?, ""))
}

/// False only if the kernel certainly runs no programs of other architectures.
pub fn may_emulate() -> bool {
    let read = |path: &std::path::Path| std::fs::read_to_string(path);
    if read("/proc/filesystems".as_ref()).is_ok_and(|kinds| !kinds.contains("binfmt_misc")) {
        return false;
    }
    // Emulators also work where their list is not mounted.
    let entries: Vec<_> = std::fs::read_dir(REGISTERED)
        .into_iter()
        .flatten()
        .flatten()
        .collect();
    entries.is_empty()
        || entries
            .iter()
            .any(|entry| read(&entry.path()).is_ok_and(|entry| entry.contains("magic 7f454c46")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_needs_what_its_first_line_names() {
        for (script, expected) in [
            ("#!/bin/sh\n", Some(Need::Interpreter("/bin/sh", ""))),
            ("#!/bin/sh\r\n", Some(Need::Interpreter("/bin/sh\r", ""))),
            (
                "#! /usr/bin/env  bash \n",
                Some(Need::Interpreter("/usr/bin/env", "bash")),
            ),
            ("#!\n", None),
            ("echo\n", None),
        ] {
            assert_eq!(need(script.as_bytes()), expected, "{script:?}");
        }
    }

    #[test]
    fn a_program_needs_its_loader_and_its_architecture() {
        let mut head = vec![0; HEAD_BYTES];
        std::io::Read::read_exact(&mut std::fs::File::open("/bin/sh").unwrap(), &mut head).unwrap();
        assert!(matches!(need(&head), Some(Need::Interpreter(path, "")) if path.contains("/ld-")));
        for at in 0..HEAD_BYTES {
            need(&head[..at]);
            let mut damaged = head.clone();
            damaged[at..].iter_mut().take(8).for_each(|byte| *byte = 0xff);
            need(&damaged);
        }
        let (machine, other) = MACHINES
            .into_iter()
            .find(|(_, name)| *name != std::env::consts::ARCH)
            .unwrap();
        head[18] = machine as u8;
        assert_eq!(need(&head), Some(Need::Architecture(other)));
    }
}
