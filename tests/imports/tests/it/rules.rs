//! What crates must not use, and the exceptions.

use shoal_tests_imports::cycles::Unit;

/// Crates whose parts import each other in one direction only. Neither unit implies the other.
pub const WITHOUT_CYCLES: &[(&str, Unit)] = &[
    ("api/http", Unit::File),
    ("api/http", Unit::Module),
    ("cli", Unit::File),
    ("cli", Unit::Module),
    ("node/builds/builder", Unit::Module),
    ("node/cluster/manager", Unit::Module),
    ("node/core/network", Unit::Module),
    ("node/host/engine", Unit::Module),
];

/// Each crate, and the external crates that it must not depend on, with the reason.
pub const MUST_NOT_SEE: &[(&str, &[&str], &str)] = &[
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
        "node-core-session",
        &["tokio", "rand", "nix", "rustix", "libc"],
        "it is pure",
    ),
    (
        "node-core-compose",
        &["tokio", "rand", "nix", "rustix", "libc"],
        "it is pure",
    ),
    (
        "node-core-host",
        &["tokio", "rand", "openraft", "rocksdb", "nix", "rustix", "libc"],
        "it decides and never acts",
    ),
    (
        "node-core-network",
        &["tokio", "rand", "nix", "rustix", "libc"],
        "it is pure",
    ),
    (
        "node-core-kubernetes",
        &["tokio", "rand", "nix", "rustix", "libc"],
        "it is pure",
    ),
    (
        "node-core-access",
        &["tokio", "rand", "nix", "rustix", "libc"],
        "it is pure",
    ),
    (
        "node-core-cri",
        &["tokio", "rand", "nix", "rustix", "libc"],
        "it is pure",
    ),
    (
        "node-core-pod",
        &["tokio", "rand", "nix", "rustix", "libc"],
        "it is pure",
    ),
    (
        "node-core-delta",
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
    ("node-os", &["tokio", "nix", "libc"], "the shim links it"),
    ("node-drivers-runtime", &["tokio"], "the shim links it"),
    ("node-drivers-cgroup", &["tokio"], "the shim links it"),
    ("node-drivers-logs", &["tokio"], "the shim links it"),
];

/// Documents that name files for people who look for them.
pub const DOCUMENTS: [&str; 6] = [
    "README.md",
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "docs",
    "tests/README.md",
    "tests/perf/README.md",
];

/// Calls that only `node/drivers/os` makes, and their exceptions, with the reason.
pub const ONLY_IN_NODE_OS: &[(&str, &[&str], &[(&str, &str)])] = &[
    (
        "a file is written durably or replaced by node/drivers/os (`file`)",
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
            ("cli/platform/src/", "the client also runs on macOS and Windows"),
            (
                "cli/src/commands/container/cp/extract.rs",
                "each copied file replaces the previous one when it is whole, without a sync for each",
            ),
            (
                "node/host/seeding/src/",
                "files in a volume that tasks can change, so each is reached by descriptor",
            ),
            (
                "node/cluster/conditions/src/disk.rs",
                "a test write, whose duration shows whether the disk hangs",
            ),
            (
                "node/host/volumes/src/space.rs",
                "a test write before a restore, to a file without a name",
            ),
            (
                "node/drivers/archive/src/unpack/exact.rs",
                "a volume's files, which are synced together at the end of the archive",
            ),
            (
                "node/drivers/archive/src/unpack/replay.rs",
                "a volume's renamed files, which are reached by descriptor",
            ),
            (
                "node/drivers/volumes/src/volumes/staging.rs",
                "two directories are exchanged",
            ),
            (
                "node/host/volumes/src/versions/spot.rs",
                "the entries of a mount point, which are synced together",
            ),
            (
                "node/builds/buildkit/src/files/tree.rs",
                "a client's file is moved to its name once it has come whole",
            ),
            (
                "node/builds/builder/src/sources/store.rs",
                "a fetched directory, which is synced later and dropped after a reboot until then",
            ),
            (
                "node/host/plugins/src/",
                "a plugin's staged files, which are synced together before the record names them",
            ),
            (
                "node/builds/builder/src/cache_mounts.rs",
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
                "node/host/engine/src/containers/actor/delete.rs",
                "a container's directory loses its name at once and is deleted then",
            ),
        ],
    ),
    (
        "a path in a container's root is resolved by node/drivers/os (`root`, `beneath`, `layers`)",
        &["openat2(", "ResolveFlags::NO_MAGICLINKS"],
        &[],
    ),
];
