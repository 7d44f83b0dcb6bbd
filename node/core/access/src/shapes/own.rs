//! The responses of routes that Docker lacks.

use super::engine::NUMBERS;
use super::swarm::RESOLVED_IMAGE;
use crate::redact::Shape::{self, Fields, Map, Message, Text};

pub(crate) static EXPLANATION: Shape = Fields(&[
    ("Name Image Notes", &Text),
    ("Update Held", &Message),
    (
        "Dependencies",
        &Fields(&[("Service Condition State TaskID", &Text), ("Reason", &Message)]),
    ),
    (
        "Schedule",
        &Fields(&[
            ("Expression Timezone NextRun LastSkipped", &Text),
            ("SkipReason", &Message),
        ]),
    ),
    (
        "Runs",
        &Fields(&[
            ("State ScheduledFor StartedAt EndedAt TaskIDs", &Text),
            ("Error", &Message),
        ]),
    ),
    ("Rebalance", &Fields(&[("State", &Text), ("Message", &Message)])),
    ("ResolvedImage", &RESOLVED_IMAGE),
    (
        "Replicas Waiting Failed Rollout",
        &Fields(&[
            ("Name TaskID State Phase Code Remedy", &Text),
            ("Reason LastError", &Message),
        ]),
    ),
    (
        "Moves",
        &Fields(&[
            (
                "ID ServiceID Replica Companions Source Target Volumes Phase",
                &Text,
            ),
            ("Message Error", &Message),
        ]),
    ),
    ("Standbys", &STANDBY),
    ("Backups", &BACKUP),
    ("Routes", &ROUTE),
    ("Nodes", &Fields(&[("ID Name Reasons", &Text)])),
]);

pub(crate) static STACK_HISTORY: Shape = Fields(&[
    ("Notes Inputs Drift", &Text),
    (
        "Revisions",
        &Fields(&[
            ("Kind Outcome CreatedAt Author Commit Changed Failed", &Text),
            // They are stored without hidden values.
            (
                "Differences",
                &Fields(&[("Listed", &Fields(&[("Service Field Old New", &Text)]))]),
            ),
        ]),
    ),
]);

/// Without the ACME account's address and directory, whose URL may hold a token.
pub(crate) static INGRESS: Shape = Fields(&[
    (
        "Settings",
        &Fields(&[(
            "ACMECA ACMEProfile KeyType Constraints Nodes TrustedProxies AccessLog",
            &Text,
        )]),
    ),
    (
        "Nodes",
        &Fields(&[("NodeID Node Address State", &Text), ("Error", &Message)]),
    ),
    ("Routes", &ROUTE),
]);

pub(crate) static INTERNAL_ROOT: Shape = Fields(&[("Certificate", &Text)]);

static ROUTE: Shape = Fields(&[
    (
        "Host Path URL ServiceID Service Stack Allow Redirect Login TLS Error",
        &Text,
    ),
    (
        "Certificate",
        &Fields(&[
            ("State Issuer NotBefore NotAfter NextAttempt", &Text),
            ("Failure", &Fields(&[("Reason At", &Text), ("Message", &Message)])),
        ]),
    ),
]);

pub(crate) static STANDBY: Shape = Fields(&[
    (
        "ID ServiceID Service Stack Replica Companions Volumes Uncovered Owner Standby State",
        &Text,
    ),
    ("Message", &Message),
    ("Point", &Fields(&[("TakenAt", &Text)])),
    ("Problem", &Fields(&[("Kind", &Text), ("Message", &Message)])),
    ("LastPromotion", &Fields(&[("At From PointAt", &Text)])),
    ("Kept", &Fields(&[("Node Name", &Text)])),
]);

pub(crate) static BACKUP: Shape = Fields(&[("Paused Next", &Text), ("Source", &BACKUP_SOURCE)]);

/// Without a failure's `Message`, which may quote a dump command's output or the target's address.
static BACKUP_SOURCE: Shape = Fields(&[
    ("Name Target Repository Since PrunedAt CheckedAt", &Text),
    (
        "Subject",
        &Fields(&[(
            "Kind Owner Members Stack NodeID Node Volumes Folders Excluded Skipped Schedule Timezone Keep",
            &Text,
        )]),
    ),
    (
        "Last Shrunk",
        &Fields(&[
            ("Snapshot Time", &Text),
            ("Sizes", &Map(&Fields(&[]))),
            ("FormerDump", &Fields(&[])),
            ("Unsaved", &Fields(&[("Path", &Text)])),
            ("Counts", &Map(&Fields(&[("CreatedAt", &Text)]))),
        ]),
    ),
    (
        "Held",
        &Fields(&[
            ("ReplacedAt", &Text),
            ("Policy", &Fields(&[("Schedule Timezone Keep", &Text)])),
        ]),
    ),
    ("Identities", &Map(&Text)),
    (
        "Failure RetentionFailure CheckFailure",
        &Fields(&[("Kind Since Time", &Text)]),
    ),
]);

pub(crate) static DATA: Shape = Fields(&[
    ("Warnings", &Text),
    (
        "Sets",
        &Fields(&[
            ("Name Stack Members Node Contents Protection Targets Notes", &Text),
            (
                "Versions",
                &Fields(&[("ID Kind Time Location Contents Run", &Text)]),
            ),
        ]),
    ),
]);

pub(crate) static VOLUME_RECORD: Shape =
    Fields(&[("Name NodeID Node State LastUser LastUsedAt Stack", &Text)]);

pub(crate) static STATUS: Shape = Fields(&[
    ("Missing", &Text),
    (
        "Nodes",
        &Fields(&[
            ("Node NodeID Version CertificateExpiry Warnings", &Text),
            ("Manager Usage", &NUMBERS),
        ]),
    ),
]);

pub(crate) static HISTORY: Shape = Fields(&[
    ("Missing", &Text),
    (
        "Containers",
        &Fields(&[("ID Name Node ServiceID Service Stack", &Text)]),
    ),
]);

pub(crate) static UNUSED: Shape = Fields(&[("Missing", &Text), ("Items", &Fields(&[("Node ID", &Text)]))]);

/// Without `Detail`, which is an error's own text.
pub(crate) static PROBLEMS: Shape = Fields(&[
    ("Unchecked", &Fields(&[("Source Reason", &Text)])),
    (
        "Problems Advice",
        &Fields(&[(
            "ID Kind Code Severity Title Reason Name ObjectID Node Stack Since Hint Source",
            &Text,
        )]),
    ),
]);
