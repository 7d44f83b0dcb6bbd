//! Fails on an import that points up or sideways, on a licence or source that we do not take, on a dependency without use
//! and on a path that does not exist.

mod licences;

use shoal_tests_imports::{cycles, metadata, packages, paths, sources, unused};
use std::path::{Path, PathBuf};

/// Room → the rooms of ours that it may import. Read it top-down: each line only names rooms further down.
const MAY_IMPORT: &[(&str, &[&str])] = &[
    ("node-daemon", &["*"]),
    (
        "cli",
        &[
            "api-client",
            "api-types",
            "api-buildkit",
            "node-core-build",
            "node-os",
        ],
    ),
    (
        "node-users",
        &[
            "api-backend",
            "api-http",
            "api-tls",
            "api-types",
            "node-drivers-certs",
            "node-membership",
            "node-os",
            "raft-objects",
        ],
    ),
    (
        "node-monitor",
        &[
            "api-backend",
            "api-types",
            "node-core-access",
            "node-engine",
            "node-membership",
            "node-os",
        ],
    ),
    (
        "node-tasks",
        &[
            "node-trust",
            "api-types",
            "api-backend",
            "api-wire",
            "raft-objects",
            "node-agent",
            "node-peers",
            "node-core-host",
            "node-core-plugin",
            "node-drivers-plugins",
            "node-drivers-images",
            "node-engine",
        ],
    ),
    (
        "node-peers",
        &[
            "node-trust",
            "api-backend",
            "api-wire",
            "raft-objects",
            "node-agent",
            "node-builder",
            "node-drivers-images",
        ],
    ),
    (
        "node-membership",
        &[
            "node-os",
            "api-types",
            "api-backend",
            "api-wire",
            "raft-objects",
            "raft-consensus",
            "node-agent",
            "node-manager",
            "node-core-cluster",
            "node-core-host",
            "node-drivers-plugins",
            "node-drivers-certs",
        ],
    ),
    (
        "node-manager",
        &[
            "api-types",
            "api-backend",
            "api-wire",
            "raft-objects",
            "raft-store",
            "raft-consensus",
            "node-core-cluster",
            "node-core-host",
            "node-drivers-plugins",
            "node-drivers-certs",
        ],
    ),
    (
        "node-agent",
        &[
            "node-os",
            "api-types",
            "api-wire",
            "raft-objects",
            "node-core-host",
            "node-drivers-certs",
        ],
    ),
    (
        "node-engine",
        &[
            "node-trust",
            "node-networks",
            "node-os",
            "api-types",
            "api-backend",
            "node-core-host",
            "node-core-build",
            "node-drivers-runtime",
            "node-drivers-cgroup",
            "node-drivers-shim",
            "node-drivers-images",
            "node-drivers-network",
            "node-drivers-volumes",
            "node-drivers-logs",
            "node-drivers-plugins",
            "node-drivers-archive",
            "raft-objects",
        ],
    ),
    (
        "node-networks",
        &[
            "node-os",
            "api-types",
            "api-backend",
            "node-core-host",
            "node-drivers-network",
            "node-drivers-plugins",
        ],
    ),
    (
        "node-builder",
        &[
            "node-trust",
            "api-types",
            "api-backend",
            "api-buildkit",
            "node-core-build",
            "node-core-host",
            "node-drivers-archive",
            "node-drivers-images",
            "node-drivers-runtime",
            "node-os",
        ],
    ),
    (
        "node-buildkit",
        &[
            "api-types",
            "api-backend",
            "api-buildkit",
            "node-builder",
            "node-core-build",
            "node-drivers-images",
            "node-drivers-archive",
            "node-os",
        ],
    ),
    (
        "node-trust",
        &[
            "api-backend",
            "api-types",
            "node-core-image",
            "node-drivers-images",
            "node-drivers-registry",
            "node-drivers-signatures",
            "node-os",
        ],
    ),
    (
        "node-shim",
        &[
            "node-os",
            "node-drivers-runtime",
            "node-drivers-cgroup",
            "node-drivers-logs",
            "node-drivers-shim",
        ],
    ),
    // The shim's protocol names the runtime's and the cgroup driver's plain data; no other driver sees a neighbour.
    (
        "node-drivers-shim",
        &["node-drivers-runtime", "node-drivers-cgroup", "node-os"],
    ),
    ("node-drivers-runtime", &["node-os", "node-core-host"]),
    ("node-drivers-cgroup", &["node-os", "node-core-host"]),
    (
        "node-drivers-images",
        &[
            "node-os",
            "node-core-host",
            "node-core-image",
            "node-drivers-registry",
            "node-drivers-store",
            "api-types",
        ],
    ),
    (
        "node-drivers-registry",
        &["node-core-image", "api-outbound", "api-tls", "api-types"],
    ),
    ("node-drivers-signatures", &["node-core-image"]),
    (
        "node-drivers-store",
        &["node-os", "node-core-host", "node-core-image"],
    ),
    ("node-drivers-network", &["node-os", "node-core-host"]),
    ("node-drivers-volumes", &["node-os", "node-core-host"]),
    (
        "node-drivers-logs",
        &[
            "node-os",
            "node-core-host",
            "api-outbound",
            "api-tls",
            "api-types",
        ],
    ),
    (
        "node-drivers-plugins",
        &[
            "node-os",
            "node-core-host",
            "api-outbound",
            "api-tls",
            "api-types",
        ],
    ),
    ("node-drivers-archive", &["node-os", "node-core-host"]),
    (
        "node-drivers-certs",
        &["node-os", "api-outbound", "api-tls", "raft-objects"],
    ),
    (
        "node-core-build",
        &["node-core-host", "node-core-image", "api-types"],
    ),
    ("node-core-plugin", &["api-types", "node-core-host"]),
    (
        "node-plugins",
        &[
            "api-backend",
            "api-types",
            "node-core-host",
            "node-core-image",
            "node-core-plugin",
            "node-drivers-archive",
            "node-drivers-plugins",
            "node-drivers-registry",
            "node-drivers-runtime",
            "node-drivers-shim",
            "node-os",
        ],
    ),
    ("node-web", &["api-backend", "api-types"]),
    ("node-core-image", &["api-types"]),
    ("node-core-host", &["raft-objects", "api-types"]),
    ("node-audit", &["api-backend", "api-types", "node-metrics"]),
    (
        "node-remote",
        &["api-backend", "api-http", "api-types", "node-os"],
    ),
    (
        "node-core-cluster",
        &["api-types", "node-core-host", "raft-objects", "raft-store"],
    ),
    (
        "api-http",
        &[
            "api-backend",
            "api-outbound",
            "api-tls",
            "api-types",
            "node-core-access",
        ],
    ),
    ("node-core-access", &["api-types"]),
    ("api-client", &["api-tls", "api-types"]),
    ("api-backend", &["api-types"]),
    (
        "raft-consensus",
        &["raft-log", "raft-store", "raft-objects", "api-wire"],
    ),
    ("raft-log", &["node-os", "raft-objects"]),
    ("api-wire", &["raft-objects"]),
    ("api-buildkit", &[]),
    ("raft-store", &["raft-objects"]),
    // Files and descriptors: a leaf that every room with hands may call.
    ("node-os", &[]),
    // Every crate that may do I/O may count into it, without an entry here.
    ("node-metrics", &[]),
    ("api-outbound", &["api-tls"]),
    ("api-tls", &["api-types"]),
    ("raft-objects", &["api-types"]),
    ("api-types", &[]),
    // raft/histogram: openraft's counters, patched in under the name of the crate that it stands in for.
    ("base2histogram", &[]),
    // Tests stand outside the house and may look at what they test.
    (
        "tests-sim",
        &[
            "raft-objects",
            "raft-store",
            "raft-log",
            "raft-consensus",
            "node-core-cluster",
        ],
    ),
    ("tests-harness", &[]),
    ("tests-mutate", &[]),
    ("tests-registry", &[]),
    ("tests-conformance", &["tests-harness"]),
    ("tests-cluster", &["tests-harness"]),
    (
        "tests-scale",
        &["tests-harness", "api-wire", "raft-objects", "node-drivers-certs"],
    ),
    ("tests-imports", &[]),
];

/// Room → foreign crates that it must not see, with the reason.
const MUST_NOT_SEE: &[(&str, &[&str], &str)] = &[
    (
        "raft-objects",
        &["tokio", "rand", "openraft", "rocksdb", "nix", "rustix", "libc"],
        "it is pure",
    ),
    (
        "raft-store",
        &["tokio", "rand", "openraft", "rocksdb", "nix", "rustix", "libc"],
        "it is pure",
    ),
    (
        "node-core-cluster",
        &["tokio", "rand", "openraft", "rocksdb", "nix", "rustix", "libc"],
        "it decides and never acts",
    ),
    (
        "node-core-host",
        &["tokio", "rand", "openraft", "rocksdb", "nix", "rustix", "libc"],
        "it decides and never acts",
    ),
    (
        "node-core-access",
        &["tokio", "rand", "nix", "rustix", "libc"],
        "it is pure",
    ),
    (
        "node-core-image",
        &["tokio", "rand", "nix", "rustix", "libc"],
        "it is only text and values",
    ),
    (
        "node-core-build",
        &["tokio", "rand", "openraft", "rocksdb", "nix", "rustix", "libc"],
        "it decides and never acts",
    ),
    (
        "node-agent",
        &["openraft", "rocksdb"],
        "a worker knows nothing of consensus",
    ),
    (
        "node-manager",
        &["openraft", "rocksdb"],
        "consensus hides behind raft/consensus",
    ),
    (
        "node-engine",
        &["openraft", "rocksdb", "tonic", "hyper", "axum"],
        "one node's Docker knows neither cluster nor HTTP",
    ),
    (
        "node-shim",
        &["tokio", "openraft", "rocksdb"],
        "one small process per container",
    ),
    (
        "node-os",
        &["tokio", "nix", "libc"],
        "the shim and the CLI link it",
    ),
    ("node-drivers-runtime", &["tokio"], "the shim links it"),
    ("node-drivers-cgroup", &["tokio"], "the shim links it"),
    ("node-drivers-logs", &["tokio"], "the shim links it"),
];

/// Documents that name files for people who look for them.
const DOCUMENTS: [&str; 5] = [
    "README.md",
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "docs",
    "tests/perf/README.md",
];

/// Calls that only `node/os` makes, and where else they stand, with the reason.
const ONLY_IN_NODE_OS: &[(&str, &[&str], &[(&str, &str)])] = &[
    (
        "a file is written durably or replaced by node/os (`file`)",
        &[
            ".sync_all()",
            ".sync_data()",
            "fsync(",
            "fdatasync(",
            "syncfs(",
            "fs::rename(",
            "renameat(",
            "renameat_with(",
        ],
        &[
            (
                "cli/src/commands/image/archive.rs",
                "a large archive that a user may look for: FILE.part until it is whole",
            ),
            (
                "node/buildkit/src/files/tree.rs",
                "a client's file is moved to its name once it has come whole",
            ),
            (
                "node/builder/src/sources/store.rs",
                "a fetched directory, which is synced later and dropped after a reboot until then",
            ),
            (
                "node/plugins/src/",
                "a plugin's staged files, which are synced together before the record names them",
            ),
            (
                "node/builder/src/cache_mounts.rs",
                "directories of a cache, which may be lost",
            ),
            (
                "node/drivers/store/src/",
                "blobs and layers get to the disk in batches, long after they were written",
            ),
            (
                "node/drivers/logs/src/compress.rs",
                "log files change their names under the lock of all of them",
            ),
            (
                "node/drivers/logs/src/rotation.rs",
                "log files change their names under the lock of all of them",
            ),
            (
                "node/drivers/logs/src/writer.rs",
                "a log is appended to, and synced once, when the container ends",
            ),
            (
                "node/drivers/runtime/src/skeleton.rs",
                "a directory, made again if it is lost",
            ),
            (
                "node/engine/src/containers/actor/delete.rs",
                "a container's directory loses its name at once and is deleted then",
            ),
        ],
    ),
    (
        "a path in a container's root is resolved by node/os (`root`, `beneath`, `layers`)",
        &["openat2(", "ResolveFlags::NO_MAGICLINKS"],
        &[],
    ),
];

#[test]
fn imports_point_one_way() {
    let mut wrong = Vec::new();
    let all = packages(&metadata());
    for (name, package) in &all {
        let room = name.strip_prefix("shoal-").unwrap_or(name);
        if room == name && name != "base2histogram" {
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
            let counts = target == "node-metrics" && !is_pure;
            if !counts && !allowed.contains(&"*") && !allowed.contains(&target) {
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
    for package in ["node/engine", "node/manager", "node/builder"] {
        let found = cycles::find(&top.join(package));
        wrong.extend(found.iter().map(|cycle| format!("{package}/src: {cycle}")));
    }
    assert!(wrong.is_empty(), "import cycles:\n{}", wrong.join("\n"));
}

#[test]
fn every_declared_dependency_is_used() {
    let unused = unused::unused(&metadata());
    assert!(unused.is_empty(), "{}", unused.join("\n"));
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
        let beside = file.parent().expect("a folder");
        let missing = paths::missing(root, beside, &text);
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
        let (home, others): (Vec<_>, Vec<_>) = hits.iter().partition(|hit| hit.path.starts_with("node/os/"));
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
