//! Services, tasks, secrets, configs and nodes.

use super::engine::{CONTAINER, DRIVER, HEALTH_CHECK, LABELS, MOUNT, NAMED, NUMBERS, SUBNET};
use crate::redact::Shape::{self, Env, Fields, Joined, Message, Options, Private, Text};

pub(crate) static GENERIC_RESOURCE: Shape = Fields(&[(
    "NamedResourceSpec DiscreteResourceSpec",
    &Fields(&[("Kind Value", &Text)]),
)]);

pub(crate) static TLS_INFO: Shape = Fields(&[("TrustRoot CertIssuerSubject CertIssuerPublicKey", &Text)]);
pub(crate) static RESOLVED_IMAGE: Shape =
    Fields(&[("Image Platform Origin Node", &Text), ("Detail", &Message)]);
static RESOURCES: Shape = Fields(&[("GenericResources", &GENERIC_RESOURCE)]);
static PLATFORM: Shape = Fields(&[("Architecture OS", &Text)]);
static ATTACHMENT: Shape = Fields(&[("Target Aliases", &Text), ("DriverOpts", &Options)]);
static PORT: Shape = Fields(&[("Name Protocol PublishMode", &Text)]);
static ENDPOINT_SPEC: Shape = Fields(&[("Mode", &Text), ("Ports", &PORT)]);

static PRIVILEGES: Shape = Fields(&[
    ("CredentialSpec", &Fields(&[("Config File Registry", &Text)])),
    ("SELinuxContext", &Fields(&[("User Role Type Level", &Text)])),
    ("Seccomp AppArmor", &Fields(&[("Mode Profile", &Text)])),
]);

static FILE_REFERENCE: Shape = Fields(&[
    ("SecretID SecretName ConfigID ConfigName", &Text),
    ("File", &Fields(&[("Name UID GID", &Text)])),
]);

static HOOK: Shape = Fields(&[("Dir User", &Text), ("Command", &Private), ("Env", &Env)]);

static CONTAINER_SPEC: Shape = Fields(&[
    (
        "Image Hostname Dir User Groups StopSignal Hosts Isolation CapabilityAdd CapabilityDrop",
        &Text,
    ),
    ("Command Args", &Private),
    ("Env", &Env),
    ("Healthcheck", &HEALTH_CHECK),
    ("Labels Sysctls", &LABELS),
    ("Privileges", &PRIVILEGES),
    ("Mounts", &MOUNT),
    ("DNSConfig", &Fields(&[("Nameservers Search Options", &Text)])),
    ("Secrets Configs", &FILE_REFERENCE),
    ("Ulimits", &NAMED),
    ("ShoalHooks", &Fields(&[("PostStart PreStop", &HOOK)])),
]);

static PLUGIN_SPEC: Shape = Fields(&[
    ("name remote", &Text),
    ("env", &Env),
    ("privileges", &Fields(&[("name description value", &Text)])),
]);

static PLACEMENT: Shape = Fields(&[
    ("Constraints", &Text),
    (
        "Preferences",
        &Fields(&[("Spread", &Fields(&[("SpreadDescriptor", &Text)]))]),
    ),
    ("Platforms", &PLATFORM),
]);

static TASK_SPEC: Shape = Fields(&[
    ("Runtime", &Text),
    ("ContainerSpec", &CONTAINER_SPEC),
    ("PluginSpec", &PLUGIN_SPEC),
    ("NetworkAttachmentSpec", &Fields(&[("ContainerID", &Text)])),
    ("Resources", &Fields(&[("Limits Reservations", &RESOURCES)])),
    ("RestartPolicy", &Fields(&[("Condition", &Text)])),
    ("Placement", &PLACEMENT),
    ("Networks", &ATTACHMENT),
    ("LogDriver", &DRIVER),
]);

pub(crate) static SERVICE_SPEC: Shape = Fields(&[
    ("Name", &Text),
    ("Labels", &LABELS),
    ("TaskTemplate", &TASK_SPEC),
    ("Mode", &Fields(&[("Replicated ReplicatedJob", &NUMBERS)])),
    (
        "UpdateConfig RollbackConfig",
        &Fields(&[("FailureAction Order", &Text)]),
    ),
    ("Networks", &ATTACHMENT),
    ("EndpointSpec", &ENDPOINT_SPEC),
]);

static ENDPOINT: Shape = Fields(&[
    ("Spec", &ENDPOINT_SPEC),
    ("Ports", &PORT),
    ("VirtualIPs", &Fields(&[("NetworkID Addr", &Text)])),
]);

pub(crate) static SERVICE: Shape = Fields(&[
    ("ID CreatedAt UpdatedAt", &Text),
    ("Version ServiceStatus", &NUMBERS),
    ("Spec PreviousSpec", &SERVICE_SPEC),
    ("Endpoint", &ENDPOINT),
    (
        "UpdateStatus",
        &Fields(&[("State StartedAt CompletedAt", &Text), ("Message", &Message)]),
    ),
    (
        "JobStatus",
        &Fields(&[("LastExecution", &Text), ("JobIteration", &NUMBERS)]),
    ),
]);

static IPAM: Shape = Fields(&[("Driver", &DRIVER), ("Configs", &SUBNET)]);

static TASK_NETWORK: Shape = Fields(&[
    ("ID CreatedAt UpdatedAt", &Text),
    ("Version", &NUMBERS),
    (
        "Spec",
        &Fields(&[
            ("Name Scope", &Text),
            ("Labels", &LABELS),
            ("DriverConfiguration", &DRIVER),
            ("IPAMOptions", &IPAM),
        ]),
    ),
    ("DriverState", &DRIVER),
    ("IPAMOptions", &IPAM),
]);

static TASK_STATUS: Shape = Fields(&[
    ("Timestamp State Message", &Text),
    ("Err StopReason", &Message),
    (
        "ContainerStatus",
        &Fields(&[("ContainerID", &Text), ("Warnings", &Message)]),
    ),
    ("PortStatus", &Fields(&[("Ports", &PORT)])),
]);

pub(crate) static TASK: Shape = Fields(&[
    ("ID CreatedAt UpdatedAt Name ServiceID NodeID DesiredState", &Text),
    ("Version JobIteration", &NUMBERS),
    ("Labels", &LABELS),
    ("Spec", &TASK_SPEC),
    ("Status", &TASK_STATUS),
    (
        "NetworksAttachments",
        &Fields(&[("Addresses", &Text), ("Network", &TASK_NETWORK)]),
    ),
    ("GenericResources", &GENERIC_RESOURCE),
    ("Volumes", &Fields(&[("ID Source Target", &Text)])),
    ("ResolvedImage", &RESOLVED_IMAGE),
]);

/// Inspecting a container by its task's id adds the task's fields.
pub(crate) static CONTAINER_OR_TASK: Shape = Joined(&[&CONTAINER, &TASK]);

/// A secret or a config, without its content.
pub(crate) static FILE: Shape = Fields(&[
    ("ID CreatedAt UpdatedAt", &Text),
    ("Version", &NUMBERS),
    (
        "Spec",
        &Fields(&[
            ("Name", &Text),
            ("Labels", &LABELS),
            ("Driver Templating", &DRIVER),
        ]),
    ),
]);

static NODE_DESCRIPTION: Shape = Fields(&[
    ("Hostname", &Text),
    ("Platform", &PLATFORM),
    ("Resources", &RESOURCES),
    (
        "Engine",
        &Fields(&[
            ("EngineVersion", &Text),
            ("Labels", &LABELS),
            ("Plugins", &Fields(&[("Type Name", &Text)])),
        ]),
    ),
    ("TLSInfo", &TLS_INFO),
]);

static NODE_STATUS: Shape = Fields(&[
    ("State Message Addr", &Text),
    ("Conditions", &Fields(&[("Kind Message", &Text)])),
    (
        "Absence",
        &Fields(&[("Hold", &Fields(&[("Reason Message Until", &Text)]))]),
    ),
]);

pub(crate) static NODE: Shape = Fields(&[
    ("ID CreatedAt UpdatedAt", &Text),
    ("Version", &NUMBERS),
    (
        "Spec",
        &Fields(&[("Name Role Availability", &Text), ("Labels", &LABELS)]),
    ),
    ("Description", &NODE_DESCRIPTION),
    ("Status", &NODE_STATUS),
    ("ManagerStatus", &Fields(&[("Reachability Addr", &Text)])),
]);
