//! Settings of glibc's allocator.

use std::num::NonZero;
use std::time::Duration;

const LARGE_BYTES: libc::c_int = 2 << 20;
const TRIM_INTERVAL: Duration = Duration::from_secs(60);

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

/// Returns free pages to the kernel. The allocator itself returns only those at the end of an arena, so the gaps that deploys leave
/// between long-lived objects would add up.
pub async fn keep_trimming() {
    loop {
        tokio::time::sleep(TRIM_INTERVAL).await;
        // SAFETY: takes a number.
        let _ = shoal_node_spawn::spawn_blocking(|| unsafe { libc::malloc_trim(0) }).await;
    }
}

fn set(parameter: libc::c_int, value: libc::c_int) {
    // SAFETY: takes numbers.
    unsafe { libc::mallopt(parameter, value) };
}
