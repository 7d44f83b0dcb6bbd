//! Unmapping the pages of this program that only its start needed.

use std::io::{BufRead, BufReader};
use std::ops::Range;

/// Drops the program's code and constants from the resident set; what is used again is mapped again from the page cache.
///
/// Relocations, static constructors, option parsing and recovery run once, and the kernel maps the neighbours of every page
/// that they touch. Does nothing where the segments are not found.
pub fn release_program_pages() {
    let Ok(maps) = std::fs::File::open("/proc/self/maps") else {
        return;
    };
    let Ok(program) = std::env::current_exe() else {
        return;
    };
    let program = program.to_string_lossy();
    let lines = BufReader::new(maps).lines().map_while(Result::ok);
    for range in lines.filter_map(|line| unmodified_segment(&line, &program)) {
        // SAFETY: these segments are never written, not even by relocations, so the kernel restores the same bytes from the file.
        unsafe { libc::madvise(range.start as *mut libc::c_void, range.len(), libc::MADV_DONTNEED) };
    }
}

/// The addresses of a line of proc_pid_maps(5) that maps the code of `program`, or its start read-only.
fn unmodified_segment(line: &str, program: &str) -> Option<Range<usize>> {
    let line = line.strip_suffix(program)?;
    let (addresses, _) = line
        .split_once(" r--p 00000000 ")
        .or_else(|| line.split_once(" r-xp "))?;
    let (start, end) = addresses.split_once('-')?;
    Some(usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unmodified_segments_of_the_program_are_released() {
        let segment = |line| unmodified_segment(line, "/bin/d");
        assert_eq!(
            segment("1000-3000 r--p 00000000 fe:00 7    /bin/d"),
            Some(0x1000..0x3000)
        );
        assert_eq!(
            segment("3000-4000 r-xp 00002000 fe:00 7    /bin/d"),
            Some(0x3000..0x4000)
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
