//! `shoal backup …`.

pub mod api;
mod approve;
mod credentials;
mod history;
pub mod jobs;
pub mod ls;
mod other_writer;
mod recover;
mod target;

use crate::leaf::Leaf;

pub fn leaves() -> Vec<Leaf> {
    let mut all = target::leaves();
    all.extend(jobs::leaves());
    all.extend(history::leaves());
    all.extend([approve::leaf(), ls::leaf(), recover::leaf()]);
    all
}
