//! The name of the local time zone.

/// The zone's abbreviation at a Unix time, such as `CEST`. Empty if it is unknown.
#[cfg(unix)]
pub fn zone_name(unix: i64) -> String {
    // SAFETY: all zeros are a valid `tm`. A `tm_zone` that is not null points to a string that libc keeps.
    unsafe {
        let mut local: libc::tm = std::mem::zeroed();
        if libc::localtime_r(&(unix as _), &mut local).is_null() || local.tm_zone.is_null() {
            return String::new();
        }
        std::ffi::CStr::from_ptr(local.tm_zone)
            .to_string_lossy()
            .into_owned()
    }
}

/// Windows has no abbreviations.
#[cfg(windows)]
pub fn zone_name(_unix: i64) -> String {
    String::new()
}
