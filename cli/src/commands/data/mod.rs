//! `shoal data …`: the versions of a stack's data.

mod api;
mod ls;
mod restore;
mod rm;
mod time;

use crate::leaf::Leaf;

pub fn leaves() -> Vec<Leaf> {
    vec![ls::leaf(), restore::leaf(), rm::leaf()]
}
