//! Containers, images, networks and volumes.

use crate::redact::Shape::{self, Env, Fields, Map, Message, Options, Private, Probe, Text};

/// An object without text.
pub(crate) static NUMBERS: Shape = Fields(&[]);
pub(crate) static LABELS: Shape = Map(&Text);
pub(crate) static DRIVER: Shape = Fields(&[("Name", &Text), ("Options", &Options)]);
pub(crate) static HEALTH_CHECK: Shape = Fields(&[("Test", &Probe)]);
pub(crate) static NAMED: Shape = Fields(&[("Name", &Text)]);

pub(crate) static MOUNT: Shape = Fields(&[
    ("Type Source Target Consistency", &Text),
    (
        "BindOptions ImageOptions TmpfsOptions",
        &Fields(&[("Propagation Subpath Options", &Text)]),
    ),
    (
        "VolumeOptions",
        &Fields(&[("Subpath", &Text), ("Labels", &LABELS), ("DriverConfig", &DRIVER)]),
    ),
]);

static MOUNT_POINT: Shape = Fields(&[("Type Name Source Destination Driver Mode Propagation", &Text)]);
static PORT_MAP: Shape = Map(&Fields(&[("HostIp HostPort", &Text)]));
static GRAPH_DRIVER: Shape = Fields(&[("Name", &Text), ("Data", &LABELS)]);
static PLATFORM: Shape = Fields(&[("architecture os os.version os.features variant", &Text)]);

static DESCRIPTOR: Shape = Fields(&[
    ("mediaType digest artifactType", &Text),
    ("annotations", &LABELS),
    ("platform", &PLATFORM),
]);

/// A container's or an image's configuration.
static PROCESS: Shape = Fields(&[
    (
        "Hostname Domainname User Image WorkingDir MacAddress StopSignal Shell",
        &Text,
    ),
    ("Cmd Entrypoint OnBuild", &Private),
    ("Env", &Env),
    ("Healthcheck", &HEALTH_CHECK),
    ("Labels", &LABELS),
    ("ExposedPorts Volumes", &Map(&NUMBERS)),
]);

static HOST_CONFIG: Shape = Fields(&[
    (
        "Binds ContainerIDFile NetworkMode VolumeDriver VolumesFrom CapAdd CapDrop CgroupnsMode Dns DnsOptions",
        &Text,
    ),
    (
        "DnsSearch ExtraHosts GroupAdd IpcMode Cgroup Links PidMode SecurityOpt UTSMode UsernsMode Runtime Isolation",
        &Text,
    ),
    (
        "MaskedPaths ReadonlyPaths CgroupParent CpusetCpus CpusetMems DeviceCgroupRules",
        &Text,
    ),
    ("Annotations StorageOpt Tmpfs Sysctls", &LABELS),
    ("LogConfig", &Fields(&[("Type", &Text), ("Config", &Options)])),
    ("PortBindings", &PORT_MAP),
    ("RestartPolicy Ulimits", &NAMED),
    ("Mounts", &MOUNT),
    (
        "BlkioWeightDevice BlkioDeviceReadBps BlkioDeviceWriteBps BlkioDeviceReadIOps BlkioDeviceWriteIOps",
        &Fields(&[("Path", &Text)]),
    ),
    (
        "Devices",
        &Fields(&[("PathOnHost PathInContainer CgroupPermissions", &Text)]),
    ),
    (
        "DeviceRequests",
        &Fields(&[("Driver DeviceIDs Capabilities", &Text), ("Options", &Options)]),
    ),
]);

static ENDPOINT: Shape = Fields(&[
    (
        "Links Aliases NetworkID EndpointID Gateway IPAddress MacAddress IPv6Gateway GlobalIPv6Address DNSNames",
        &Text,
    ),
    (
        "IPAMConfig",
        &Fields(&[("IPv4Address IPv6Address LinkLocalIPs", &Text)]),
    ),
    ("DriverOpts", &Options),
]);

static NETWORK_SETTINGS: Shape = Fields(&[
    (
        "SandboxID SandboxKey Bridge LinkLocalIPv6Address EndpointID Gateway GlobalIPv6Address IPAddress IPv6Gateway",
        &Text,
    ),
    ("MacAddress", &Text),
    (
        "SecondaryIPAddresses SecondaryIPv6Addresses",
        &Fields(&[("Addr", &Text)]),
    ),
    ("Ports", &PORT_MAP),
    ("Networks", &Map(&ENDPOINT)),
]);

static HEALTH: Shape = Fields(&[
    ("Status", &Text),
    ("Log", &Fields(&[("Start End", &Text), ("Output", &Private)])),
]);

pub(crate) static CONTAINER: Shape = Fields(&[
    (
        "Id Created Image ResolvConfPath HostnamePath HostsPath LogPath Name Driver Platform MountLabel ProcessLabel",
        &Text,
    ),
    ("AppArmorProfile ExecIDs", &Text),
    ("Path Args", &Private),
    (
        "State",
        &Fields(&[
            ("Status StartedAt FinishedAt", &Text),
            ("Error", &Message),
            ("Health", &HEALTH),
        ]),
    ),
    ("HostConfig", &HOST_CONFIG),
    ("GraphDriver", &GRAPH_DRIVER),
    (
        "Storage",
        &Fields(&[("RootFS", &Fields(&[("Snapshot", &NAMED)]))]),
    ),
    ("Mounts", &MOUNT_POINT),
    ("Config", &PROCESS),
    ("NetworkSettings", &NETWORK_SETTINGS),
    ("ImageManifestDescriptor", &DESCRIPTOR),
]);

pub(crate) static CONTAINER_SUMMARY: Shape = Fields(&[
    ("Id Names Image ImageID State Status", &Text),
    ("Command", &Private),
    ("Labels", &LABELS),
    ("Ports", &Fields(&[("IP Type", &Text)])),
    ("HostConfig", &HOST_CONFIG),
    ("Health", &HEALTH),
    ("NetworkSettings", &NETWORK_SETTINGS),
    ("Mounts", &MOUNT_POINT),
    ("ImageManifestDescriptor", &DESCRIPTOR),
]);

/// `redact_processes` has cut the commands.
pub(crate) static PROCESSES: Shape = Fields(&[("Titles Processes", &Text)]);

pub(crate) static EXEC: Shape = Fields(&[
    ("ID ContainerID DetachKeys", &Text),
    (
        "ProcessConfig",
        &Fields(&[("user", &Text), ("entrypoint arguments", &Private)]),
    ),
]);

static MANIFEST: Shape = Fields(&[
    ("ID Kind", &Text),
    ("Descriptor", &DESCRIPTOR),
    ("Size", &NUMBERS),
    (
        "ImageData",
        &Fields(&[("Containers", &Text), ("Platform", &PLATFORM), ("Size", &NUMBERS)]),
    ),
    ("AttestationData", &Fields(&[("For", &Text)])),
]);

pub(crate) static IMAGE: Shape = Fields(&[
    (
        "Id ParentId RepoTags RepoDigests Parent Comment Created DockerVersion Container Author Architecture Variant",
        &Text,
    ),
    ("Os OsVersion", &Text),
    ("Labels", &LABELS),
    ("Config ContainerConfig", &PROCESS),
    ("GraphDriver", &GRAPH_DRIVER),
    ("RootFS", &Fields(&[("Type Layers", &Text)])),
    ("Metadata", &Fields(&[("LastTagTime", &Text)])),
    ("Descriptor", &DESCRIPTOR),
    ("Manifests", &MANIFEST),
]);

pub(crate) static IMAGE_HISTORY: Shape = Fields(&[("Id Tags Comment", &Text), ("CreatedBy", &Private)]);
pub(crate) static SUBNET: Shape =
    Fields(&[("Subnet IPRange Gateway", &Text), ("AuxiliaryAddresses", &LABELS)]);

static NETWORK_SERVICE: Shape = Fields(&[
    ("VIP Ports", &Text),
    (
        "Tasks",
        &Fields(&[("Name EndpointID EndpointIP", &Text), ("Info", &LABELS)]),
    ),
]);

pub(crate) static NETWORK: Shape = Fields(&[
    ("Name Id Created Scope Driver", &Text),
    ("Labels", &LABELS),
    ("Options", &Options),
    (
        "IPAM",
        &Fields(&[("Driver", &Text), ("Options", &Options), ("Config", &SUBNET)]),
    ),
    ("ConfigFrom", &Fields(&[("Network", &Text)])),
    (
        "Containers",
        &Map(&Fields(&[(
            "Name EndpointID MacAddress IPv4Address IPv6Address",
            &Text,
        )])),
    ),
    ("Peers", &Fields(&[("Name IP", &Text)])),
    ("Services", &Map(&NETWORK_SERVICE)),
]);

pub(crate) static VOLUME: Shape = Fields(&[
    ("Name CreatedAt Driver Mountpoint Scope", &Text),
    ("Labels", &LABELS),
    ("Options", &Options),
    ("UsageData", &NUMBERS),
]);

pub(crate) static VOLUMES: Shape = Fields(&[("Volumes", &VOLUME), ("Warnings", &Message)]);
