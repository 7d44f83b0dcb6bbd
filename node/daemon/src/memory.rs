//! Settings of glibc's allocator.

const LARGE_BYTES: libc::c_int = 2 << 20;

/// By default, both thresholds grow with the largest block that was ever freed. Each arena in which a volume was copied would
/// then keep tens of MiB.
pub fn return_large_blocks() {
    for threshold in [libc::M_MMAP_THRESHOLD, libc::M_TRIM_THRESHOLD] {
        // SAFETY: takes numbers.
        unsafe { libc::mallopt(threshold, LARGE_BYTES) };
    }
}
