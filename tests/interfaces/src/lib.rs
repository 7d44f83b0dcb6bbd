//! Fails when a command, flag, configuration key, route, label, metric or log key of `list.txt` no longer exists, or when the
//! manual names one that does not exist.
//!
//! `UPDATE_DOCS=1 cargo test -p shoal-tests-interfaces` adds new entries to the list, and never removes one. No crate imports
//! this one.
#![cfg(test)]

mod list;
mod manual;
mod sources;
mod tables;

use list::List;

#[test]
fn no_listed_interface_disappears() {
    let mut current = List::default();
    tables::add(&mut current);
    sources::add(&mut current);
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/list.txt");
    let mut listed = List::parse(&std::fs::read_to_string(path).expect(path));
    if std::env::var_os("UPDATE_DOCS").is_some() {
        listed.merge(&current);
        std::fs::write(path, listed.to_string()).expect(path);
    }
    let lost = listed.missing_in(&current);
    assert!(
        lost.is_empty(),
        "these interfaces have disappeared. Restore them, or delete from list.txt those that were never released:\n{}",
        lost.join("\n")
    );
}
