//! Which images leave a node's disk without being asked to, and when: they came for services and none needs them any more,
//! newer releases of the same service have come, or the disk is nearly full. What a container has, running or not, never goes.

use std::collections::BTreeMap;

/// An unneeded image goes without a delay once its service has so many newer ones, so that frequent deploys take no more space.
const SUPERSEDED_BY: usize = 5;
/// How long the managers may not know of an image that a deploy has built or uploaded: it goes on with its other images.
const DEPLOY_SECONDS: i64 = 3600;
/// How long an unused build keeps the tags that its deploy gave it, by which a user may still run it or build on it.
const TAGGED_SECONDS: i64 = 7 * 24 * 3600;
/// Without [`Policy::high`], claimed images go between these percentages of the disk, before the problem `disk-low` begins.
const DEFAULT_HIGH: u8 = 85;
const DEFAULT_LOW: u8 = 75;

/// What the operator wants. By default only images with a [`Claim`] go.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Policy {
    /// Per cent of the file system above which users' images go too, until it is below `low`; 0 is never.
    pub high: u8,
    pub low: u8,
    /// Releases of one service that are kept; 0 sets no number.
    pub keep_releases: usize,
    /// Seconds that an image is left alone after it was last named, brought or used.
    pub spare_seconds: i64,
}

impl Default for Policy {
    fn default() -> Self {
        Policy {
            high: 0,
            low: 0,
            keep_releases: 0,
            spare_seconds: 600,
        }
    }
}

impl Policy {
    /// Whether images without a [`Claim`] may go.
    pub fn has_limits(&self) -> bool {
        self.high > 0 || self.keep_releases > 0
    }
}

/// The file system that images lie on, in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Disk {
    pub total: u64,
    pub used: u64,
}

/// An image that is here.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Held<'a> {
    pub id: &'a str,
    /// Bytes that are freed if it goes alone.
    pub bytes: u64,
    /// A container has it, or the cluster needs it.
    pub in_use: bool,
    /// When it was last named, brought, asked for, or seen in use; seconds since the epoch.
    pub last: i64,
    /// Services that ran it here, and when a task of them last asked for it; nothing of an image that a hand brought too.
    pub releases: Vec<(&'a str, i64)>,
    /// When it last got a tag that did not come with a copy for a task; nanoseconds since the epoch.
    pub own_tag_at: Option<i64>,
    pub claim: Option<Claim<'a>>,
}

/// The image came only for this cluster's services, and no user has pulled, loaded, built or tagged it since.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Claim<'a> {
    /// Empty for project files, of which one deploy may bring many.
    pub service: &'a str,
    /// When it came, after the tags of its build; nanoseconds since the epoch.
    pub at: i64,
    /// A deploy built or uploaded it here.
    pub is_from_deploy: bool,
    /// A deploy's build pulled it. The next build may want it, so only a nearly full disk removes it.
    pub is_base: bool,
}

impl Claim<'_> {
    /// The managers may not know yet that its deploy needs it.
    fn is_awaited(&self, now: i64) -> bool {
        self.is_from_deploy && self.at / 1_000_000_000 + DEPLOY_SECONDS > now
    }
}

impl<'a> Held<'a> {
    /// A later tag is a user's.
    fn valid_claim(&self) -> Option<Claim<'a>> {
        self.claim.filter(|claim| self.own_tag_at <= Some(claim.at))
    }
}

/// Why an image goes: the attribute `reason` of its event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    OldRelease,
    Obsolete,
    DiskFull,
}

impl Reason {
    pub fn as_str(self) -> &'static str {
        match self {
            Reason::OldRelease => "old-release",
            Reason::Obsolete => "obsolete",
            Reason::DiskFull => "disk-full",
        }
    }
}

/// The images that go, in order. Releases that are to be kept stay on a full disk too.
pub fn doomed<'a>(policy: &Policy, disk: Disk, now: i64, images: &[Held<'a>]) -> Vec<(&'a str, Reason)> {
    let newest = newest_releases(policy, images);
    let free = |image: &&Held| !image.in_use && image.last.saturating_add(policy.spare_seconds) <= now;
    let kept = |image: &&Held| newest.contains(&image.id);
    let mut gone: Vec<(&str, Reason)> = Vec::new();
    let mut freed = 0u64;
    for image in images.iter().filter(|image| !image.in_use && !kept(image)) {
        let is_idle = free(&image);
        if policy.keep_releases > 0 && is_idle && !image.releases.is_empty() {
            gone.push((image.id, Reason::OldRelease));
        } else if is_obsolete(policy, now, image, is_idle, images) {
            gone.push((image.id, Reason::Obsolete));
        } else {
            continue;
        }
        freed = freed.saturating_add(image.bytes);
    }
    let share = |per_cent: u8| u128::from(disk.total) * u128::from(per_cent) / 100;
    let (high, low) = match policy.high {
        0 => (DEFAULT_HIGH, DEFAULT_LOW),
        high => (high, policy.low.min(high)),
    };
    if u128::from(disk.used) < share(high) {
        return gone;
    }
    let wanted = u128::from(disk.used).saturating_sub(share(low));
    let mut rest: Vec<&Held> = images
        .iter()
        .filter(free)
        .filter(|image| policy.high > 0 || image.valid_claim().is_some_and(|claim| !claim.is_awaited(now)))
        .filter(|image| !kept(image) && !gone.iter().any(|(id, _)| *id == image.id))
        .collect();
    rest.sort_by_key(|image| (image.last, image.id));
    for image in rest {
        if u128::from(freed) >= wanted {
            break;
        }
        gone.push((image.id, Reason::DiskFull));
        freed = freed.saturating_add(image.bytes);
    }
    gone
}

/// For an image that is not in use.
fn is_obsolete(policy: &Policy, now: i64, image: &Held, is_idle: bool, images: &[Held]) -> bool {
    let Some(claim) = image.valid_claim().filter(|claim| !claim.is_base) else {
        return false;
    };
    let is_named = image.own_tag_at.is_some() && image.last.saturating_add(TAGGED_SECONDS) > now;
    let is_over = is_idle && !claim.is_awaited(now) && !is_named;
    if claim.service.is_empty() {
        return is_over;
    }
    let claims = images.iter().filter_map(|other| other.claim);
    let newer = claims
        .filter(|other| other.service == claim.service && other.at > claim.at)
        .count();
    newer >= policy.keep_releases && (is_over || newer >= SUPERSEDED_BY)
}

/// The releases of each service that are kept.
fn newest_releases<'a>(policy: &Policy, images: &[Held<'a>]) -> Vec<&'a str> {
    let mut services: BTreeMap<&str, Vec<(i64, &str)>> = BTreeMap::new();
    for image in images {
        for &(service, at) in &image.releases {
            services.entry(service).or_default().push((at, image.id));
        }
    }
    let mut newest = Vec::new();
    for releases in services.values_mut() {
        releases.sort_unstable_by(|a, b| b.cmp(a));
        newest.extend(releases.iter().take(policy.keep_releases).map(|(_, id)| *id));
    }
    newest
}

#[cfg(test)]
mod tests {
    use super::*;

    const EMPTY: Disk = Disk {
        total: 1000,
        used: 100,
    };

    fn held<'a>(id: &'a str, last: i64, releases: &[(&'a str, i64)]) -> Held<'a> {
        Held {
            id,
            bytes: 100,
            in_use: false,
            last,
            releases: releases.to_vec(),
            own_tag_at: None,
            claim: None,
        }
    }

    fn claimed<'a>(id: &'a str, service: &'a str, seconds: i64, is_from_deploy: bool) -> Held<'a> {
        let claim = Claim {
            service,
            at: seconds * 1_000_000_000,
            is_from_deploy,
            is_base: false,
        };
        Held {
            claim: Some(claim),
            ..held(id, seconds, &[])
        }
    }

    fn obsolete(policy: &Policy, now: i64, images: &[Held]) -> String {
        let gone = doomed(policy, EMPTY, now, images);
        assert!(gone.iter().all(|(_, why)| *why == Reason::Obsolete));
        Vec::from_iter(gone.iter().map(|(id, _)| *id)).join(" ")
    }

    fn policy(high: u8, low: u8, keep_releases: usize) -> Policy {
        Policy {
            high,
            low,
            keep_releases,
            spare_seconds: 10,
        }
    }

    #[test]
    fn what_came_for_services_goes_once_nothing_can_be_waiting_for_it() {
        let mut images = [
            claimed("fetched", "web", 0, false),
            claimed("built", "api", 0, true),
            claimed("files", "", 0, true),
            claimed("needed", "db", 0, false),
            claimed("tagged", "job", 0, true),
            claimed("named", "cron", 0, true),
            held("users", 0, &[]),
        ];
        (images[3].in_use, images[4].own_tag_at, images[5].own_tag_at) = (true, Some(1), Some(0));
        let gone = |now| obsolete(&Policy::default(), now, &images);
        assert_eq!(gone(599), "");
        assert_eq!(gone(600), "fetched");
        assert_eq!(gone(3599), "fetched");
        assert_eq!(gone(3600), "fetched built files");
        assert_eq!(gone(TAGGED_SECONDS), "fetched built files named");
    }

    #[test]
    fn frequent_deploys_do_not_wait_for_the_delay() {
        let ids = ["0", "1", "2", "3", "4", "5", "6", "7"];
        let series = |service| Vec::from_iter((0..).zip(ids).map(|(at, id)| claimed(id, service, at, true)));
        let mut images = series("web");
        images.push(claimed("other", "api", 0, true));
        (images[1].in_use, images[2].own_tag_at) = (true, Some(0));
        assert_eq!(obsolete(&Policy::default(), 8, &images), "0 2");
        assert_eq!(obsolete(&policy(0, 0, 7), 9999, &images), "0");
        assert_eq!(obsolete(&Policy::default(), 8, &series("")), "");
    }

    #[test]
    fn nothing_else_goes_unasked() {
        let full = Disk {
            total: 1000,
            used: 1000,
        };
        let images = [held("a", 0, &[("web", 0)]), held("b", 0, &[])];
        assert!(!Policy::default().has_limits());
        assert_eq!(doomed(&Policy::default(), full, 1000, &images), []);
    }

    #[test]
    fn near_a_full_disk_bases_and_tagged_builds_go_by_default() {
        let mut images = [
            claimed("base", "", 0, false),
            claimed("named", "web", 1, true),
            claimed("needed", "db", 0, true),
            claimed("tagged", "job", 0, true),
            claimed("awaited", "api", 1000, true),
            held("users", 0, &[]),
        ];
        images[0].claim.as_mut().unwrap().is_base = true;
        (images[1].own_tag_at, images[2].in_use, images[3].own_tag_at) = (Some(0), true, Some(1));
        let gone = |used| doomed(&Policy::default(), Disk { total: 1000, used }, 4000, &images);
        assert_eq!(gone(849), []);
        assert_eq!(gone(850), [("base", Reason::DiskFull)]);
        assert_eq!(
            gone(1000),
            [("base", Reason::DiskFull), ("named", Reason::DiskFull)]
        );
    }

    #[test]
    fn a_full_disk_loses_what_was_idle_longest() {
        let used = |used| Disk { total: 1000, used };
        let mut images = [held("old", 1, &[]), held("older", 0, &[]), held("new", 2, &[])];
        let gone = |images: &[Held], disk| {
            let gone = doomed(&policy(90, 75, 0), disk, 100, images);
            let ids: Vec<String> = gone.iter().map(|(id, _)| id.to_string()).collect();
            assert!(gone.iter().all(|(_, why)| *why == Reason::DiskFull));
            ids.join(" ")
        };
        assert_eq!(gone(&images, used(899)), "");
        assert_eq!(gone(&images, used(900)), "older old");
        assert_eq!(gone(&images, used(1000)), "older old new");
        images[1].in_use = true;
        assert_eq!(gone(&images, used(900)), "old new");
        // Somebody has just brought it.
        images[0].last = 95;
        assert_eq!(gone(&images, used(900)), "new");
    }

    #[test]
    fn the_newest_releases_of_each_service_stay() {
        let images = [
            held("1", 1, &[("web", 1)]),
            held("2", 2, &[("web", 2), ("api", 2)]),
            held("3", 3, &[("web", 3)]),
            held("4", 4, &[("web", 4)]),
            held("hand", 0, &[]),
        ];
        let gone = |keep| doomed(&policy(0, 0, keep), EMPTY, 100, &images);
        assert_eq!(gone(0), []);
        // Of web the fourth and of api the second are the newest.
        assert_eq!(gone(1), [("1", Reason::OldRelease), ("3", Reason::OldRelease)]);
        assert_eq!(gone(3), [("1", Reason::OldRelease)]);
        // The old one that still runs stays; on a full disk the newest do too.
        let mut running = images.to_vec();
        running[0].in_use = true;
        let full = Disk {
            total: 1000,
            used: 990,
        };
        let both = doomed(&policy(90, 10, 1), full, 100, &running);
        assert_eq!(both, [("3", Reason::OldRelease), ("hand", Reason::DiskFull)]);
    }
}
