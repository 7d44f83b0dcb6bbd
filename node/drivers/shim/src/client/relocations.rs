//! Returning the memory that the dynamic linker read once, at the start of this process.

use std::io::{BufRead, BufReader};
use std::ops::Range;

/// Drops the program's first segment from the resident set. It holds about 2 MB of relocations that are never read again, and
/// constants, which are paged in again on use. Does nothing where the segment is not found.
pub fn release_relocations() {
    let Ok(maps) = std::fs::File::open("/proc/self/maps") else {
        return;
    };
    let Ok(program) = std::env::current_exe() else {
        return;
    };
    let program = program.to_string_lossy();
    let mut lines = BufReader::new(maps).lines().map_while(Result::ok);
    if let Some(range) = lines.find_map(|line| first_segment(&line, &program)) {
        // SAFETY: a read-only mapping of the start of the file is never written, not even by relocations, so the kernel
        // restores the same bytes from the file.
        unsafe { libc::madvise(range.start as *mut libc::c_void, range.len(), libc::MADV_DONTNEED) };
    }
}

/// The addresses of a line of proc_pid_maps(5) that maps the start of `program` read-only.
fn first_segment(line: &str, program: &str) -> Option<Range<usize>> {
    let (addresses, _) = line.strip_suffix(program)?.split_once(" r--p 00000000 ")?;
    let (start, end) = addresses.split_once('-')?;
    Some(usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_read_only_start_of_the_program_is_released() {
        let segment = |line| first_segment(line, "/bin/d");
        assert_eq!(
            segment("1000-3000 r--p 00000000 fe:00 7    /bin/d"),
            Some(0x1000..0x3000)
        );
        assert_eq!(
            segment("4000-5000 r--p 00003000 fe:00 7    /bin/d"),
            None,
            "relocated data"
        );
        assert_eq!(segment("1000-3000 rw-p 00000000 fe:00 7    /bin/d"), None);
        assert_eq!(segment("1000-3000 r--p 00000000 fe:00 8    /lib/c"), None);
    }
}
