//! Arguments and results of Win32 calls.

use std::ffi::OsStr;
use std::io;
use std::os::windows::ffi::OsStrExt;
use windows_sys::Win32::Foundation::{HANDLE, INVALID_HANDLE_VALUE};

/// UTF-16 with a terminating zero.
pub fn wide(text: impl AsRef<OsStr>) -> io::Result<Vec<u16>> {
    match text.as_ref().as_encoded_bytes().contains(&0) {
        true => Err(io::ErrorKind::InvalidInput.into()),
        false => Ok(text.as_ref().encode_wide().chain([0]).collect()),
    }
}

pub fn check(result: i32) -> io::Result<()> {
    (result != 0).then_some(()).ok_or_else(io::Error::last_os_error)
}

pub fn check_handle(handle: HANDLE) -> io::Result<HANDLE> {
    check((handle != INVALID_HANDLE_VALUE).into()).map(|()| handle)
}
