//! An access list that admits only this user.

use super::ffi::{check, wide};
use std::io;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::ptr::null_mut;
use windows_sys::Win32::Foundation::LocalFree;
use windows_sys::Win32::Security::Authorization::{
    ConvertSidToStringSidW, ConvertStringSecurityDescriptorToSecurityDescriptorW, SDDL_REVISION_1,
};
use windows_sys::Win32::Security::{
    GetTokenInformation, SECURITY_ATTRIBUTES, TOKEN_QUERY, TOKEN_USER, TokenUser,
};
use windows_sys::Win32::System::Threading::{GetCurrentProcess, OpenProcessToken};

pub struct OnlyUser(SECURITY_ATTRIBUTES);

impl OnlyUser {
    pub fn new() -> io::Result<OnlyUser> {
        // P: inherit nothing from the parent. OICI: a directory's entries inherit this. FA: full access.
        let text = wide(format!("D:P(A;OICI;FA;;;{})", user_sid()?))?;
        let mut descriptor = null_mut();
        // SAFETY: `text` is terminated, and the size is optional.
        check(unsafe {
            ConvertStringSecurityDescriptorToSecurityDescriptorW(
                text.as_ptr(),
                SDDL_REVISION_1,
                &mut descriptor,
                null_mut(),
            )
        })?;
        Ok(OnlyUser(SECURITY_ATTRIBUTES {
            nLength: size_of::<SECURITY_ATTRIBUTES>() as u32,
            lpSecurityDescriptor: descriptor,
            bInheritHandle: 0,
        }))
    }

    pub fn attributes(&self) -> &SECURITY_ATTRIBUTES {
        &self.0
    }
}

impl Drop for OnlyUser {
    fn drop(&mut self) {
        // SAFETY: the conversion allocated the descriptor, and this is its only owner.
        unsafe { LocalFree(self.0.lpSecurityDescriptor) };
    }
}

/// The user, and not the default owner: in an elevated process that is the group of administrators.
fn user_sid() -> io::Result<String> {
    let (mut token, mut text, mut length) = (null_mut(), null_mut(), 0);
    // Aligned for a TOKEN_USER, which is followed by a SID of at most 68 bytes.
    let mut buffer = [0u64; 16];
    let (capacity, user) = (
        size_of_val(&buffer) as u32,
        buffer.as_mut_ptr().cast::<TOKEN_USER>(),
    );
    // SAFETY: each result is used only after its call succeeded. `text` is terminated, and is copied before it is freed.
    unsafe {
        check(OpenProcessToken(GetCurrentProcess(), TOKEN_QUERY, &mut token))?;
        let token = OwnedHandle::from_raw_handle(token);
        check(GetTokenInformation(
            token.as_raw_handle(),
            TokenUser,
            user.cast(),
            capacity,
            &mut length,
        ))?;
        check(ConvertSidToStringSidW((*user).User.Sid, &mut text))?;
        let units: Vec<u16> = (0..)
            .map(|at| *text.add(at))
            .take_while(|unit| *unit != 0)
            .collect();
        LocalFree(text.cast());
        Ok(String::from_utf16_lossy(&units))
    }
}
