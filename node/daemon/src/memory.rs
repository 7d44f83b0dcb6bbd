//! Settings of glibc's allocator.

use std::num::NonZero;

const LARGE_BYTES: libc::c_int = 2 << 20;

/// Call it before any thread starts.
pub fn configure_allocator() {
    // By default, both thresholds grow with the largest block that was ever freed. Each arena in which a volume was copied
    // would then keep tens of MiB.
    set(libc::M_MMAP_THRESHOLD, LARGE_BYTES);
    set(libc::M_TRIM_THRESHOLD, LARGE_BYTES);
    // One arena for the main thread and each worker. By default there are eight for each core. Blocking threads come and go
    // in all of those, so each grows to the peak of the largest job, and the others cannot use its free space.
    let workers = std::thread::available_parallelism().map_or(1, NonZero::get);
    set(
        libc::M_ARENA_MAX,
        (workers + 1).try_into().unwrap_or(libc::c_int::MAX),
    );
}

fn set(parameter: libc::c_int, value: libc::c_int) {
    // SAFETY: takes numbers.
    unsafe { libc::mallopt(parameter, value) };
}
