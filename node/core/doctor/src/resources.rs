//! Ports, the clock, the disk and restic.

use crate::Status::{Error, Note, Skipped, Warning};
use crate::{Disk, Facts, Finding, Observed};
use shoal_api_types::backup::restic::{HOW_TO_INSTALL, check_version};
use shoal_node_core_host::conditions::Detector;

/// The start of 2026, before the first release.
const EARLIEST_TIME: i64 = 1_767_225_600;
/// Space is low below a tenth of the file system, but never above this amount.
const LOW_BYTES_MAX: u64 = 5 << 30;
const TMPFS: u32 = 0x0102_1994;
const UNUSABLE: [(u32, &str); 5] = [
    (0x794c_7630, "overlayfs"),
    (0x6969, "NFS"),
    (0xff53_4d42, "CIFS"),
    (0xfe53_4d42, "SMB"),
    (0x00c3_6400, "CephFS"),
];

pub(crate) fn ports(facts: &Facts) -> Vec<Finding> {
    let in_cluster = facts.running().is_some_and(|daemon| daemon.in_cluster);
    let taken = |(port, protocol): (u16, &str)| {
        let listener = facts
            .listeners
            .iter()
            .find(|found| found.port == port && found.protocol == protocol)?;
        let option = match protocol {
            // The daemon has its port, which may be another one.
            "tcp" if in_cluster => return None,
            "tcp" => "--listen-addr and --advertise-addr",
            _ => "--data-path-port",
        };
        match listener.program.known() {
            Some(program) if program != "shoald" => Some(Warning.finding(
                format!("{program} has port {port}/{protocol}, which a cluster needs"),
                format!("stop {program}, or form the cluster with another port in {option}"),
            )),
            _ => listener
                .program
                .skipped(&format!("which program has port {port}/{protocol}")),
        }
    };
    facts.cluster_ports().into_iter().filter_map(taken).collect()
}

pub(crate) fn clock(facts: &Facts) -> Vec<Finding> {
    let fix = "run `timedatectl set-ntp true`, or install chrony";
    vec![match facts.clock.known() {
        _ if facts.now < EARLIEST_TIME => Error.finding(
            "the clock is set before 2026, so certificates are not valid yet",
            fix,
        ),
        Some(state) if state.contains("NTPSynchronized=yes") => return Vec::new(),
        Some(_) => Warning.finding(
            "the clock is not synchronized; certificates, schedules and logs depend on it",
            fix,
        ),
        None => facts.clock.skipped("the clock").unwrap_or_else(|| {
            Skipped.finding(
                "could not check the clock's synchronization without systemd",
                "make sure that an NTP client runs",
            )
        }),
    }]
}

/// Only a note, because a host without backups needs none.
pub(crate) fn restic(facts: &Facts) -> Vec<Finding> {
    let error = match &facts.restic {
        Observed::Known(output) => check_version(output).err(),
        Observed::Failed(error) => Some(format!("could not run restic: {error}")),
        Observed::Absent => Some("restic is not installed".into()),
        Observed::NeedsRoot => return Vec::from_iter(facts.restic.skipped("restic")),
    };
    Vec::from_iter(error.map(|error| {
        let cause = error.trim_end_matches(HOW_TO_INSTALL).trim_end_matches(": ");
        Note.finding(format!("backups cannot run here: {cause}"), HOW_TO_INSTALL)
    }))
}

pub(crate) fn disk(facts: &Facts) -> Vec<Finding> {
    let Some(Disk { space, magic }) = facts.disk.known() else {
        return Vec::from_iter(facts.disk.skipped("the data root"));
    };
    let path = &space.path;
    let config = facts
        .rootless()
        .map_or("/etc/shoal/daemon.json", |user| &user.config_file);
    let elsewhere: &str = &format!("set data-root in {config} to a directory on ext4, xfs or btrfs");
    let mut found = Vec::new();
    if let Some((_, name)) = UNUSABLE.iter().find(|(known, _)| known == magic) {
        found.push(Error.finding(
            format!("{path} is on {name}, which cannot hold containers"),
            elsewhere,
        ));
    } else if *magic == TMPFS {
        found.push(Warning.finding(
            format!("{path} is in memory, so a reboot deletes all volumes"),
            elsewhere,
        ));
    }
    let mut detector = Detector::default();
    detector.sample_space(std::slice::from_ref(space));
    if let Some(condition) = detector.conditions().pop() {
        let (fault, fix) = condition
            .message
            .rsplit_once(": ")
            .unwrap_or((&condition.message, elsewhere));
        found.push(Error.finding(fault, fix));
    } else if space.free_bytes < (space.bytes / 10).min(LOW_BYTES_MAX) {
        found.push(Warning.finding(
            format!(
                "the file system of {path} has only {} MiB left",
                space.free_bytes >> 20
            ),
            "enlarge it, or free some space: `shoal system df` shows what uses it",
        ));
    }
    found
}
