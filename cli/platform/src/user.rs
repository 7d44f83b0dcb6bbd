//! The user's home directory.

use crate::system::process::HOME_VARIABLE;
use std::path::PathBuf;

pub fn home() -> Option<PathBuf> {
    let home = std::env::var_os(HOME_VARIABLE)?;
    (!home.is_empty()).then(|| home.into())
}
