//! `shoal backup …`.

pub mod api;
mod credentials;
mod jobs;
pub mod ls;
mod recover;
mod target;

use crate::leaf::Leaf;

pub fn leaves() -> Vec<Leaf> {
    let mut all = target::leaves();
    all.extend(jobs::leaves());
    all.extend([ls::leaf(), recover::leaf()]);
    all
}
