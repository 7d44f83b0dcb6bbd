//! `/info` and `/system/df`.

use super::engine::{CONTAINER_SUMMARY, DRIVER, IMAGE, LABELS, NUMBERS, VOLUME};
use super::swarm::{GENERIC_RESOURCE, TLS_INFO};
use crate::redact::Shape::{self, Fields, Map, Options, Private, Text};

static EXTERNAL_CA: Shape = Fields(&[
    ("Protocol CACert", &Text),
    ("URL", &Private),
    ("Options", &Options),
]);

static CLUSTER_SPEC: Shape = Fields(&[
    ("Name", &Text),
    ("Labels", &LABELS),
    ("Orchestration Raft Dispatcher EncryptionConfig", &NUMBERS),
    (
        "CAConfig",
        &Fields(&[("SigningCACert", &Text), ("ExternalCAs", &EXTERNAL_CA)]),
    ),
    ("TaskDefaults", &Fields(&[("LogDriver", &DRIVER)])),
]);

static CLUSTER: Shape = Fields(&[
    ("ID CreatedAt UpdatedAt DefaultAddrPool", &Text),
    ("Version", &NUMBERS),
    ("Spec", &CLUSTER_SPEC),
    ("TLSInfo", &TLS_INFO),
]);

static SWARM: Shape = Fields(&[
    ("NodeID NodeAddr LocalNodeState Error Warnings", &Text),
    ("RemoteManagers", &Fields(&[("NodeID Addr", &Text)])),
    ("Cluster", &CLUSTER),
]);

static REGISTRIES: Shape = Fields(&[
    (
        "AllowNondistributableArtifactsCIDRs AllowNondistributableArtifactsHostnames InsecureRegistryCIDRs",
        &Text,
    ),
    ("Mirrors", &Private),
    (
        "IndexConfigs",
        &Map(&Fields(&[("Name", &Text), ("Mirrors", &Private)])),
    ),
]);

pub(crate) static INFO: Shape = Fields(&[
    (
        "ID Driver DriverStatus SystemStatus SystemTime LoggingDriver CgroupDriver CgroupVersion KernelVersion",
        &Text,
    ),
    (
        "OperatingSystem OSVersion OSType Architecture IndexServerAddress DockerRootDir NoProxy Name Labels",
        &Text,
    ),
    (
        "ServerVersion DefaultRuntime Isolation InitBinary SecurityOptions ProductLicense CDISpecDirs Warnings",
        &Text,
    ),
    ("HttpProxy HttpsProxy", &Private),
    ("Plugins", &Fields(&[("Volume Network Authorization Log", &Text)])),
    ("RegistryConfig", &REGISTRIES),
    ("GenericResources", &GENERIC_RESOURCE),
    (
        "Runtimes",
        &Map(&Fields(&[
            ("path", &Text),
            ("runtimeArgs", &Private),
            ("status", &LABELS),
        ])),
    ),
    ("Swarm", &SWARM),
    (
        "ContainerdCommit RuncCommit InitCommit",
        &Fields(&[("ID Expected", &Text)]),
    ),
    ("DefaultAddressPools", &Fields(&[("Base", &Text)])),
    ("FirewallBackend", &Fields(&[("Driver Info", &Text)])),
    ("DiscoveredDevices", &Fields(&[("Source ID", &Text)])),
    (
        "Containerd",
        &Fields(&[("Address", &Text), ("Namespaces", &LABELS)]),
    ),
]);

/// `Description` is a step's command.
static BUILD_CACHE: Shape = Fields(&[
    ("ID Parents Type CreatedAt LastUsedAt", &Text),
    ("Description", &Private),
]);

pub(crate) static DISK_USAGE: Shape = Fields(&[
    ("Images", &IMAGE),
    ("Containers", &CONTAINER_SUMMARY),
    ("Volumes", &VOLUME),
    ("BuildCache", &BUILD_CACHE),
    ("ImageUsage", &Fields(&[("Items", &IMAGE)])),
    ("ContainerUsage", &Fields(&[("Items", &CONTAINER_SUMMARY)])),
    ("VolumeUsage", &Fields(&[("Items", &VOLUME)])),
    ("BuildCacheUsage", &Fields(&[("Items", &BUILD_CACHE)])),
]);
