//! Fails on an import that points up or sideways, on an unused patch and on a path that does not exist.

mod allowed;
mod build_env;
mod links;
mod manifests;
mod rules;

use allowed::MAY_IMPORT;
use rules::{DOCUMENTS, MUST_NOT_SEE, ONLY_IN_NODE_OS, WITHOUT_CYCLES};
use shoal_tests_imports::{cycles, metadata, packages, paths, sources};
use std::path::{Path, PathBuf};

#[test]
fn imports_point_one_way() {
    let mut wrong = Vec::new();
    let all = packages(&metadata());
    for (name, package) in &all {
        let room = name.strip_prefix("shoal-").unwrap_or(name);
        if room == name && !["async-trait", "base2histogram"].contains(&room) {
            wrong.push(format!("{name} is ours and not named shoal-*"));
        }
        let Some((_, allowed)) = MAY_IMPORT.iter().find(|(r, _)| *r == room) else {
            wrong.push(format!("{name} has no line in the table: say what it may import"));
            continue;
        };
        for target in &package.ours {
            let target = target.strip_prefix("shoal-").unwrap_or(target);
            let is_pure =
                room.starts_with("node-core-") || matches!(room, "raft-objects" | "raft-store" | "api-types");
            let is_for_all = matches!(target, "node-metrics" | "node-spawn") && !is_pure;
            if !is_for_all && !allowed.contains(&"*") && !allowed.contains(&target) {
                wrong.push(format!(
                    "{room} imports {target}: that edge points up or sideways (allowed: {allowed:?})"
                ));
            }
        }
        for (_, forbidden, why) in MUST_NOT_SEE.iter().filter(|(r, ..)| *r == room) {
            for target in package.others.iter().filter(|t| forbidden.contains(&t.as_str())) {
                wrong.push(format!("{room} sees {target}: {why}"));
            }
        }
    }
    assert!(all.len() >= 20, "the workspace was read: {} packages", all.len());
    assert!(
        wrong.is_empty(),
        "see ARCHITECTURE.md, \"Who may import whom\":\n{}",
        wrong.join("\n")
    );
}

#[test]
fn only_the_named_rooms_see_openraft_and_rocksdb() {
    for (name, package) in packages(&metadata()) {
        for (foreign, homes) in [
            (
                "openraft",
                &["shoal-raft-log", "shoal-raft-consensus", "shoal-tests-sim"][..],
            ),
            ("rocksdb", &["shoal-raft-log"][..]),
        ] {
            let sees = package.others.iter().any(|o| o == foreign);
            assert!(
                !sees || homes.contains(&name.as_str()),
                "{name} sees {foreign}, which lives in {homes:?} only"
            );
        }
    }
}

#[test]
fn modules_do_not_import_each_other() {
    let top = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let mut wrong = Vec::new();
    for (package, unit) in WITHOUT_CYCLES {
        let found = cycles::find(&top.join(package), *unit);
        wrong.extend(found.iter().map(|cycle| format!("{package}/src: {cycle}")));
    }
    assert!(wrong.is_empty(), "import cycles:\n{}", wrong.join("\n"));
}

/// Cargo only warns when an update makes it use the registry's crate instead of ours.
#[test]
fn every_patch_is_used() {
    let lock_file = include_str!("../../../../Cargo.lock");
    if let Some((_, unused)) = lock_file.split_once("[[patch.unused]]") {
        panic!("Cargo.lock has unused patches; give them the version that their dependents require:{unused}");
    }
}

#[test]
fn every_path_in_the_documents_exists() {
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let mut files = Vec::new();
    for document in DOCUMENTS {
        pages(&root.join(document), &mut files);
    }
    assert!(files.len() > 10, "the documents were read: {files:?}");
    let mut lost = Vec::new();
    for file in files {
        let text = std::fs::read_to_string(&file).expect("a document reads");
        let missing = paths::missing(root, &text);
        lost.extend(
            missing
                .iter()
                .map(|path| format!("{} names {path}", file.display())),
        );
    }
    assert!(lost.is_empty(), "these paths do not exist:\n{}", lost.join("\n"));
}

fn pages(path: &Path, found: &mut Vec<PathBuf>) {
    if path.extension().is_some_and(|extension| extension == "md") {
        found.push(path.to_owned());
    }
    for entry in std::fs::read_dir(path).into_iter().flatten().flatten() {
        pages(&entry.path(), found);
    }
}

#[test]
fn files_and_paths_have_one_home() {
    let top = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let mut wrong = Vec::new();
    for (rule, calls, exceptions) in ONLY_IN_NODE_OS {
        let hits = sources::find(top, &["api", "raft", "node", "cli"], calls);
        let (home, others): (Vec<_>, Vec<_>) = hits
            .iter()
            .partition(|hit| hit.path.starts_with("node/drivers/os/"));
        assert!(!home.is_empty(), "{rule}: the sources were read");
        for hit in &others {
            if !exceptions.iter().any(|(path, _)| hit.path.starts_with(path)) {
                wrong.push(format!("{}:{}: {}: {rule}", hit.path, hit.line, hit.text));
            }
        }
        let unneeded = exceptions
            .iter()
            .filter(|(path, _)| !others.iter().any(|hit| hit.path.starts_with(path)));
        wrong.extend(unneeded.map(|(path, _)| format!("{path} needs no exception any more: {rule}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
