//! The import rules and their exceptions.

/// Each crate, and the crates of ours that it may import. An entry names only crates further down.
pub const MAY_IMPORT: &[(&str, &[&str])] = &[
    ("node-daemon", &["*"]),
    (
        "cli",
        &[
            "api-client",
            "api-types",
            "api-buildkit",
            "node-core-build",
            "node-core-kubernetes",
            "node-core-schedule",
            "node-core-compose",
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
        "node-cri",
        &[
            "api-backend",
            "api-cri",
            "api-streaming",
            "api-types",
            "node-core-cri",
            "node-core-pod",
            "node-drivers-cni",
            "node-drivers-images",
            "node-drivers-shim",
            "node-engine",
            "node-os",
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
            "node-core-schedule",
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
            "node-core-pod",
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
    ("node-drivers-cni", &[]),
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
    ("node-core-schedule", &["api-types"]),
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
    (
        "node-core-cri",
        &[
            "api-cri",
            "api-types",
            "node-core-host",
            "node-core-image",
            "node-core-pod",
        ],
    ),
    ("node-core-pod", &["node-core-host"]),
    ("api-cri", &[]),
    ("node-web", &["api-backend", "api-types"]),
    ("node-core-kubernetes", &[]),
    ("node-core-image", &["api-types"]),
    ("node-core-host", &["raft-objects", "api-types"]),
    ("node-audit", &["api-backend", "api-types", "node-metrics"]),
    (
        "node-remote",
        &["api-backend", "api-http", "api-types", "node-os"],
    ),
    (
        "node-core-compose",
        &[
            "api-types",
            "node-core-schedule",
            "node-core-cluster",
            "node-core-host",
            "raft-objects",
        ],
    ),
    (
        "node-core-cluster",
        &[
            "api-types",
            "node-core-host",
            "node-core-schedule",
            "raft-objects",
            "raft-store",
        ],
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
    ("api-streaming", &[]),
    ("api-tls", &["api-types"]),
    ("raft-objects", &["api-types"]),
    ("api-types", &[]),
    // raft/histogram: openraft's counters, patched in under the name of the crate that it stands in for.
    ("base2histogram", &[]),
    ("async-trait", &[]),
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
pub const DOCUMENTS: [&str; 5] = [
    "README.md",
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "docs",
    "tests/perf/README.md",
];

/// Calls that only `node/os` makes, and their exceptions, with the reason.
pub const ONLY_IN_NODE_OS: &[(&str, &[&str], &[(&str, &str)])] = &[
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
                "node/drivers/archive/src/exact/mirror.rs",
                "a sync that write-protects mapped pages",
            ),
            (
                "node/drivers/archive/src/unpack/exact.rs",
                "a volume's files, which are synced together at the end of the archive",
            ),
            (
                "node/drivers/volumes/src/volumes/staging.rs",
                "two directories are exchanged",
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
