//! Records the commit for `shoal --version`.

#[path = "../deploy/stamp.rs"]
mod stamp;

fn main() {
    stamp::commit();
}
