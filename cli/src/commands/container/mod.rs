//! `shoal container …` and its short forms.

mod api_socket;
mod attach;
mod checkpoint;
pub mod cp;
pub mod exec;
mod id_file;
pub mod inspect;
pub mod logs;
pub mod ls;
mod moving;
pub mod options;
mod port;
pub mod prune;
mod recreate;
mod rootfs;
mod run;
mod simple;
mod stats;
mod top;
mod update;

use crate::leaf::Leaf;

pub fn leaves() -> Vec<Leaf> {
    let mut all = simple::leaves();
    all.extend(rootfs::leaves());
    all.extend(checkpoint::leaves());
    all.extend([
        run::create(),
        run::run(),
        run::start(),
        attach::leaf(),
        cp::leaf(),
        exec::leaf(),
        inspect::leaf(),
        logs::leaf(),
        ls::leaf(),
        moving::leaf(),
        port::leaf(),
        prune::leaf(),
        recreate::leaf(),
        stats::leaf(),
        top::leaf(),
        update::leaf(),
    ]);
    all
}
