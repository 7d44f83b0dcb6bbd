//! Judges the outcome of a command by docs/reference/revisions.md. It knows from an image's name whether that works.

use super::file::{JOB, PORT, STRICT_JOB, Version, Versions, has_data, other_name};
use anyhow::{Context, Result, bail, ensure};
use shoal_api_types::swarm::RevisionOutcome::*;
use shoal_api_types::swarm::{RevisionKind, RevisionOutcome};
use shoal_raft_objects::{Revision, TaskState};
use shoal_tests_sim::plane::world::World;
use std::collections::BTreeSet;

#[derive(Debug)]
pub enum Command {
    Deploy {
        /// The selected services.
        wanted: Versions,
        is_whole: bool,
        prune: bool,
        keep_failed: bool,
    },
    Rollback {
        to: Option<u64>,
    },
}

/// What the error tells the user to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Remedy {
    RollBack,
    DeployAgain,
}

/// The stack when a command began, and when it ended.
pub struct Case<'a> {
    pub command: &'a Command,
    pub before: &'a Versions,
    /// No other service was failing or stopped.
    pub was_well: bool,
    pub world: &'a World,
    /// The version of each service that has started last.
    pub last: &'a Versions,
    /// The command's own is the last.
    pub revisions: &'a [Revision],
}

pub fn deployed(world: &World) -> Versions {
    let services = world.state.services().iter();
    services
        .map(|it| (it.spec.name.clone(), Version::of(&it.spec.task_template)))
        .collect()
}

pub fn stored(revision: &Revision) -> Versions {
    let specs = revision.services.iter().map(|it| &it.spec);
    specs
        .map(|spec| (spec.name.clone(), Version::of(&spec.task_template)))
        .collect()
}

fn is_good(revision: &&Revision) -> bool {
    revision.outcome == Succeeded && !revision.services.is_empty()
}

pub fn good(revisions: &[Revision]) -> Vec<u64> {
    revisions.iter().filter(is_good).map(|it| it.number).collect()
}

fn versions_of(revisions: &[Revision], number: Option<u64>) -> Result<Versions> {
    let revision = revisions
        .iter()
        .filter(is_good)
        .find(|it| Some(it.number) == number);
    Ok(stored(
        revision.with_context(|| format!("revision {number:?} is not good"))?,
    ))
}

/// No revision to which the stack may return has a version that cannot work.
pub fn check_history(revisions: &[Revision]) -> Result<()> {
    for revision in revisions.iter().filter(is_good) {
        let versions = stored(revision);
        let works = versions.values().all(Version::works);
        ensure!(
            works,
            "a good revision cannot work: {} has {versions:?}",
            revision.number
        );
    }
    Ok(())
}

/// The service has this version, and so have all its replicas, which run.
pub fn check_serving(world: &World, name: &str, version: &Version) -> Result<()> {
    let service = world
        .service(name)
        .with_context(|| format!("a service is missing: {name}"))?;
    let own = Version::of(&service.spec.task_template);
    ensure!(
        own == *version,
        "a service has another version: {name} has {own:?} for {version:?}"
    );
    let Some(mode) = &service.spec.mode.replicated else {
        return Ok(());
    };
    let held = world.hosts.values().flat_map(|host| host.agent.held());
    let running: Vec<Version> = held
        .filter(|(id, task, state)| {
            // One that has been told to stop may still drain.
            let is_wanted = world
                .state
                .task(id)
                .is_some_and(|it| it.desired == TaskState::Running);
            task.service_id == service.id && *state == TaskState::Running && is_wanted
        })
        .map(|(_, task, _)| Version::of(&task.spec))
        .collect();
    ensure!(
        Some(running.len() as u64) == mode.replicas && running.iter().all(|it| it == version),
        "a service does not serve its version: {name} runs {running:?} for {version:?}"
    );
    Ok(())
}

/// The revision that the history names as serving is whole. A return leaves the job as it is.
pub fn check_whole(world: &World, revisions: &[Revision], serving: Option<u64>) -> Result<()> {
    let versions = versions_of(revisions, serving).context("no revision serves")?;
    let mut services = versions.iter().filter(|(name, _)| *name != JOB);
    services.try_for_each(|(name, version)| check_serving(world, name, version))
}

/// Whether the manual allows the refusal of a rollback without `--to`, or to the present revision.
pub fn may_refuse(revisions: &[Revision], to: Option<u64>, now: &Versions, error: &str) -> bool {
    let newest = revisions.iter().rfind(|it| it.outcome != Unchanged).unwrap();
    let is_deployed = |revision: &Revision| {
        stored(revision)
            .iter()
            .all(|(name, it)| now.get(name) == Some(it))
    };
    let mut good = revisions.iter().rev().filter(is_good);
    let is_pointless = match to {
        Some(number) => good.any(|it| it.number == number && is_deployed(it)),
        None if newest.kind == RevisionKind::Rollback => true,
        None => good
            .find(|it| stored(it) != stored(newest))
            .is_none_or(is_deployed),
    };
    newest.outcome == Succeeded && is_pointless && error.contains("has nothing to roll back")
}

impl Case<'_> {
    fn own(&self) -> &Revision {
        self.revisions.last().unwrap()
    }

    fn earlier(&self) -> &[Revision] {
        &self.revisions[..self.revisions.len() - 1]
    }

    /// Returns the remedy, if the outcome is one of the manual's exceptions.
    pub fn judge(&self) -> Result<Option<Remedy>> {
        check_history(self.revisions)?;
        let Command::Deploy {
            wanted,
            is_whole,
            prune,
            keep_failed,
        } = self.command
        else {
            return self.judge_rollback().map(|()| None);
        };
        let now = deployed(self.world);
        let pruned = self
            .before
            .keys()
            .filter(|name| *prune && !wanted.contains_key(*name));
        let scope: BTreeSet<&String> = wanted.keys().chain(pruned).collect();
        for (name, version) in self.before.iter().filter(|(name, _)| !scope.contains(name)) {
            ensure!(
                now.get(name) == Some(version),
                "a service that was not selected has changed: {name}"
            );
        }
        let works = wanted.values().all(Version::works);
        let Err(error) = self.own().result.as_ref().context("the revision has no result")? else {
            ensure!(works, "a version that cannot work has succeeded");
            return self.judge_success(wanted, &scope).map(|()| None);
        };
        // A dependency that an abandoned deploy has left starting may take longer than the deadline.
        let is_blocked = !is_whole && (!self.was_well || error.0.contains("still waiting for"));
        ensure!(!works || is_blocked, "versions that work have failed");
        let names = |remedy: Remedy, text: &str| match error.0.contains(text) {
            true => Ok(Some(remedy)),
            false => bail!("the error names no remedy: {text}"),
        };
        let last_good = good(self.earlier()).last().copied();
        if last_good.is_none() {
            return names(Remedy::DeployAgain, "deploy again");
        }
        if *keep_failed {
            return names(Remedy::RollBack, "`shoal stack rollback app`");
        }
        let target = versions_of(self.revisions, last_good)?;
        let mut is_held = false;
        for name in scope.into_iter().filter(|name| *name != JOB) {
            match (target.get(name), now.get(name)) {
                (Some(old), Some(new)) if self.has_newer_data(name, old, new) => is_held = true,
                (Some(old), None) if has_data(name) && self.before[name].image != old.image => is_held = true,
                (Some(_), None)
                    if has_data(name) && other_name(name).is_some_and(|it| now.contains_key(it)) =>
                {
                    is_held = true
                }
                (Some(old), _) => check_serving(self.world, name, old)?,
                (None, Some(_)) => ensure!(has_data(name), "a new service without data has stayed: {name}"),
                (None, None) => {}
            }
        }
        match self.own().outcome {
            Failed if is_held => names(Remedy::RollBack, "`shoal stack rollback app`"),
            Returned if !is_held && self.own().restored == last_good => Ok(None),
            Unchanged if !is_held => Ok(None),
            other => bail!("the outcome of a return is wrong: {other:?}"),
        }
    }

    /// Whether the service has kept an image other than `old`, after such an image has started on its data or was free to.
    fn has_newer_data(&self, name: &str, old: &Version, new: &Version) -> bool {
        let has_run = self.last.get(name).is_none_or(|it| it.image != old.image);
        let says = |text: &str| matches!(&self.own().result, Some(Err(it)) if it.0.contains(&format!("{name}: {text}")));
        let is_about_to =
            says("its new image is about to start") && !self.own().failed.iter().any(|it| it == name);
        has_data(name) && new.image != old.image && (has_run || is_about_to)
    }

    fn judge_success(&self, wanted: &Versions, scope: &BTreeSet<&String>) -> Result<()> {
        let outcome: RevisionOutcome = self.own().outcome;
        ensure!(
            matches!(outcome, Succeeded | Unchanged),
            "a success is listed as {outcome:?}"
        );
        let listed = versions_of(self.revisions, good(self.revisions).last().copied())?;
        for name in scope {
            ensure!(
                listed.get(*name) == wanted.get(*name),
                "the history has another version: {name}"
            );
            match wanted.get(*name) {
                Some(version) => check_serving(self.world, name, version)?,
                None => ensure!(
                    self.world.service(name).is_none(),
                    "a pruned service has stayed: {name}"
                ),
            }
        }
        let services = wanted.keys().filter_map(|name| self.world.service(name));
        let mut ports = services.flat_map(|service| service.endpoint.ports.clone());
        ensure!(
            ports.all(|port| port.published_port == PORT),
            "a port was not handed over"
        );
        let has_run = wanted.get(JOB).is_none_or(|job| self.last.get(JOB) == Some(job));
        ensure!(has_run, "the migration has not run");
        Ok(())
    }

    fn judge_rollback(&self) -> Result<()> {
        let (own, earlier) = (self.own(), self.earlier());
        let is_refused = own.failed == [JOB] && deployed(self.world)[JOB].image.starts_with(STRICT_JOB);
        ensure!(
            matches!(own.result, Some(Ok(_))) || (is_refused && own.outcome == Succeeded),
            "a rollback has failed"
        );
        let newest = earlier.last().context("a rollback has no history")?;
        let all = good(earlier);
        let is_right = match self.command {
            Command::Rollback { to: Some(to) } => own.restored == Some(*to),
            _ if newest.outcome == Succeeded => own.restored < Some(newest.number),
            _ if newest.kind == RevisionKind::Rollback => own.restored == newest.restored,
            _ => own.restored == all.last().copied(),
        };
        ensure!(
            is_right,
            "a rollback has chosen the wrong revision: {:?}",
            own.restored
        );
        let listed = versions_of(self.revisions, good(self.revisions).last().copied())?;
        // The target may have expired with this rollback.
        let target = versions_of(self.revisions, own.restored).unwrap_or(listed.clone());
        for (name, version) in &target {
            ensure!(
                listed.get(name) == Some(version),
                "the history has another version: {name}"
            );
            check_serving(self.world, name, version)?;
            let successor = other_name(name).and_then(|other| self.world.service(other));
            ensure!(successor.is_none(), "the successor of {name} has stayed");
        }
        Ok(())
    }
}
