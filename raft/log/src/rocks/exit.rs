//! Ending the process without running RocksDB's static destructors.
//!
//! `exit` runs them while other threads continue. A thread that closes a log at that moment locks a destroyed mutex, and
//! RocksDB aborts the process. Nothing needs them: what was acknowledged is on disk.

use std::ffi::{c_int, c_void};
use std::sync::Once;

unsafe extern "C" {
    fn on_exit(handler: extern "C" fn(c_int, *mut c_void), argument: *mut c_void) -> c_int;
    safe fn _exit(status: c_int) -> !;
}

/// Call it once a database is open. Exit handlers run in reverse order, so this one then precedes the destructors.
pub(super) fn skip_static_destructors() {
    extern "C" fn exit_now(status: c_int, _: *mut c_void) {
        _exit(status)
    }
    static REGISTERED: Once = Once::new();
    REGISTERED.call_once(|| {
        // SAFETY: the handler has the signature of on_exit(3), lives as long as the process, and ignores its argument.
        unsafe { on_exit(exit_now, std::ptr::null_mut()) };
    });
}
