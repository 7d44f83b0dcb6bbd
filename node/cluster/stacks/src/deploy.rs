//! A deploy from its first write to its outcome, with the return to the last good revision.

use crate::applier::{Applier, Checkpoint, Ending, Failure, Ports};
use crate::rollback::Rollback;
use crate::watch::Options;
use crate::writes::Deploy;
use crate::{api, restore};
use anyhow::{Result, bail};
use shoal_api_types::access::Role;
use shoal_api_types::swarm::{RevisionOutcome, Task};
use shoal_node_core_compose::STILL_SERVES;
use shoal_node_core_compose::history::{self, Target};
use shoal_node_core_compose::{Findings, first_run, restore as decide};
use std::collections::BTreeSet;

const UNCHANGED: &str = "No service was changed";

/// What a return has left of the failed deploy.
struct Remainder {
    /// It had nothing to undo.
    is_untouched: bool,
    held: Vec<String>,
    notes: Vec<String>,
}

impl Applier<'_> {
    /// `fallback` has no services if there is nothing to return to.
    pub async fn deploy(&self, deploy: &Deploy, fallback: &Target, mut checkpoint: Checkpoint) -> Ending {
        let failure = match checkpoint.failure.clone() {
            Some(failure) => failure,
            None => match self.roll_out(deploy, fallback, &mut checkpoint).await {
                Ok(()) => {
                    return checkpoint.end(RevisionOutcome::Succeeded, Ok(self.summary(deploy, &checkpoint)));
                }
                Err(mut failure) => {
                    let mut owners = checkpoint.route_owners.iter();
                    if let Some(name) = owners.find(|name| failure.services.contains(name)) {
                        failure.error += &format!("\n{name} gives up its routes, but {STILL_SERVES}");
                    }
                    let holds_back = |name: &&String| {
                        is_bystander(&checkpoint, name)
                            && failure.error.contains(&format!("held back by {name}"))
                    };
                    if let Some(name) = failure.services.iter().find(holds_back) {
                        failure.error += &format!(
                            "\n{name} had failed before. To deploy without it, remove it from depends_on"
                        );
                    }
                    failure
                }
            },
        };
        checkpoint.failure = Some(failure.clone());
        if is_unrelated(&failure, &checkpoint) {
            let (names, error) = (failure.services.join(", "), &failure.error);
            let state = format!(
                "The changes are deployed and stay, because {names} had failed before, and a return would not help: \
                 `shoal status` shows what to do"
            );
            return checkpoint.end(RevisionOutcome::Succeeded, Err(format!("{error}\n{state}")));
        }
        let (outcome, state) = match self.reason_to_stay(deploy, fallback, &checkpoint, &failure).await {
            Some(state) => (RevisionOutcome::Failed, state),
            None => {
                self.host.save(&checkpoint).await;
                let returned = self.go_back(deploy, fallback, &mut checkpoint).await;
                match returned {
                    Ok(left) if left.is_untouched && checkpoint.changed().is_empty() => {
                        (RevisionOutcome::Returned, UNCHANGED.into())
                    }
                    returned => self.describe_return(fallback, returned).await,
                }
            }
        };
        checkpoint.end(outcome, Err(format!("{}\n{state}", failure.error)))
    }

    async fn roll_out(
        &self,
        deploy: &Deploy,
        fallback: &Target,
        checkpoint: &mut Checkpoint,
    ) -> Result<(), Failure> {
        loop {
            let result = self.write_and_watch(deploy, fallback, checkpoint).await;
            if self.detach
                || result
                    .as_ref()
                    .is_err_and(|failure| !is_unrelated(failure, checkpoint))
            {
                return result;
            }
            if checkpoint.ports != Ports::Postponed {
                self.remove_rest(&checkpoint.pruned).await?;
                return result;
            }
            (checkpoint.ports, checkpoint.awaited) = (Ports::Due, None);
            self.host.save(checkpoint).await;
        }
    }

    async fn write_and_watch(
        &self,
        deploy: &Deploy,
        fallback: &Target,
        checkpoint: &mut Checkpoint,
    ) -> Result<(), Failure> {
        if !checkpoint.is_written() {
            // The wait for jobs comes before the first write of a service, and not again for the deploy's own.
            if checkpoint.planned.is_empty() {
                self.prepare(deploy, checkpoint).await?;
                let live = self.retry(async || self.host.live().await).await?;
                checkpoint
                    .had_other_image
                    .extend(decide::with_other_image(&live, &fallback.services));
                checkpoint.had_other_spec = decide::with_other_spec(&live, &fallback.services);
                checkpoint.were_failing = history::failing_in_good_version(&live, fallback);
                let list = async || api::objects::<Task>(self.client, "/tasks", self.stack).await;
                let tasks = self.retry(list).await?;
                checkpoint.first_runs =
                    first_run::candidates(&deploy.stack, &live, &fallback.services, &tasks);
            }
            let awaited = self
                .retry(async || self.write_services(deploy, checkpoint).await)
                .await?;
            checkpoint.awaited = Some(awaited);
            self.host.save(checkpoint).await;
        }
        if self.detach {
            return Ok(());
        }
        let may_return = !deploy.keep_failed && !fallback.services.is_empty();
        let returns =
            |name: &str| may_return && !keeps_failure(deploy, name) && !is_bystander(checkpoint, name);
        let options = Options {
            hides_unchanged: true,
            is_fatal: Some(&returns),
            first_runs: Some(&checkpoint.first_runs),
        };
        let awaited = checkpoint.awaited.as_deref().unwrap_or_default();
        self.watch(restore::watched(awaited), options).await
    }

    fn summary(&self, deploy: &Deploy, checkpoint: &Checkpoint) -> String {
        match checkpoint.planned.len() {
            0 if checkpoint.starts_service => format!("Stack {} is started", self.stack),
            0 if !checkpoint.renews_certificate => format!("Stack {} is up to date", self.stack),
            count => format!(
                "Stack {} is deployed: {count} of {} services changed",
                self.stack,
                deploy.stack.selected().count()
            ),
        }
    }

    /// The state that a failed deploy leaves, unless it returns.
    async fn reason_to_stay(
        &self,
        deploy: &Deploy,
        fallback: &Target,
        checkpoint: &Checkpoint,
        failure: &Failure,
    ) -> Option<String> {
        let stays = async |why: &str| {
            let (stack, good) = (self.stack, name_of(fallback));
            let plain = format!("`shoal stack rollback {stack}` returns to {good}");
            let advice = self.detour(fallback).await.unwrap_or(plain);
            format!("The failed version stays, because {why}: {advice}")
        };
        let explicit = failure.services.iter().find(|name| keeps_failure(deploy, name));
        Some(match explicit {
            _ if !checkpoint.is_written() && checkpoint.changed().is_empty() => UNCHANGED.into(),
            _ if failure.is_overruled => "The stack stays as the other command has left it".into(),
            _ if fallback.services.is_empty() => {
                "The stack has no good revision to return to: remove the cause, then deploy again".into()
            }
            _ if deploy.keep_failed => stays("of --keep-failed or --allow-pending").await,
            Some(name) => stays(&format!("of the failure_action of {name}")).await,
            None => return None,
        })
    }

    async fn go_back(
        &self,
        deploy: &Deploy,
        fallback: &Target,
        checkpoint: &mut Checkpoint,
    ) -> Result<Remainder> {
        let selected = deploy.stack.selected().map(|service| &service.spec.name);
        let scope: BTreeSet<String> = selected.chain(&checkpoint.pruned).cloned().collect();
        let attempt = async || self.write_return(deploy, fallback, &scope, checkpoint).await;
        let remainder = self.retry(attempt).await?;
        self.until_ready(restore::watched(&checkpoint.returning)).await?;
        Ok(remainder)
    }

    async fn write_return(
        &self,
        deploy: &Deploy,
        fallback: &Target,
        scope: &BTreeSet<String>,
        checkpoint: &mut Checkpoint,
    ) -> Result<Remainder> {
        let mut has_waited = false;
        loop {
            let live = self.host.live().await?;
            let (tasks, records) = self.read_traces().await?;
            let failure = decide::Failure {
                scope,
                tasks: &tasks,
                records: &records,
                had_other_image: &checkpoint.had_other_image,
            };
            let mut plan = decide::after_failure(&live, &fallback.services, &failure);
            let failed = deploy.stack.selected().map(|service| &service.spec);
            plan.findings.notes.extend(decide::missing_guards(failed, &live));
            let Findings { refusals, notes } = &plan.findings;
            if let Some(refusal) = refusals.first() {
                bail!("{refusal}");
            }
            // A new image may start on its data during the wait, so the plan is made again after it.
            if !std::mem::replace(&mut has_waited, true) {
                self.until_jobs_end(&restore::stopped_by(&plan)).await?;
                continue;
            }
            restore::await_plan(&mut checkpoint.returning, &plan);
            self.host.save(checkpoint).await;
            let was_deployed = |name: &str| !checkpoint.had_other_spec.contains(name);
            self.restore(&plan, &[], &was_deployed).await?;
            return Ok(Remainder {
                is_untouched: checkpoint.returning.is_empty()
                    && plan.removed.is_empty()
                    && plan.held.is_empty(),
                held: plan.held.iter().map(ToString::to_string).collect(),
                notes: notes.iter().map(ToString::to_string).collect(),
            });
        }
    }

    async fn describe_return(
        &self,
        fallback: &Target,
        returned: Result<Remainder>,
    ) -> (RevisionOutcome, String) {
        let (stack, good) = (self.stack, name_of(fallback));
        let Remainder { held, notes, .. } = match returned {
            Ok(remainder) => remainder,
            Err(error) => {
                let why = api::message(&error);
                let who = if api::is_denied(&error) { "an admin's " } else { "" };
                let plain = format!("{who}`shoal stack rollback {stack}` tries again");
                let advice = self.detour(fallback).await.unwrap_or(plain);
                let remedy = format!("`shoal stack ps {stack}` shows what runs now, and {advice}");
                return (
                    RevisionOutcome::Failed,
                    format!("Could not return to {good}: {why}\n{remedy}"),
                );
            }
        };
        let indented = |lines: &[String]| lines.iter().map(|line| format!("\n  {line}")).collect::<String>();
        let (held, notes) = (indented(&held), indented(&notes));
        if held.is_empty() {
            let state = format!("Stack {stack} has returned to {good}{notes}");
            return (RevisionOutcome::Returned, state);
        }
        let advice = match self.detour(fallback).await {
            Some(detour) => format!("Check that the earlier version can use the data as it is now; {detour}"),
            None => format!(
                "If the earlier version can use the data as it is now, confirm with `shoal stack rollback {stack}`"
            ),
        };
        let state = format!("Stack {stack} has returned to {good}, except for:{held}{notes}\n{advice}");
        (RevisionOutcome::Failed, state)
    }

    /// What to do if a plain rollback would not reach `fallback`. The rollback's own check decides that.
    async fn detour(&self, fallback: &Target) -> Option<String> {
        let live = self.host.live().await.ok()?;
        let rollback = Rollback {
            target: fallback,
            leave_data: &[],
            role: Role::Deployer,
        };
        let plan = self.plan_rollback(&rollback, &live).await.ok()?;
        let mut obstacles = self.refusals(&rollback, &live, &plan).await.ok()?;
        // Without a stored revision, a rollback knows no removed service.
        if fallback.number.is_none() && plan.writes.iter().any(|write| write.deployed.is_none()) {
            obstacles = "\n  deploy the earlier file with --prune".into();
        }
        let (stack, good) = (self.stack, name_of(fallback));
        (!obstacles.is_empty())
            .then(|| format!("`shoal stack rollback {stack}` alone cannot return to {good}:{obstacles}"))
    }
}

/// Whether the service was failing before the deploy, which leaves it alone.
fn is_bystander(checkpoint: &Checkpoint, name: &str) -> bool {
    checkpoint.were_failing.contains(name) && !checkpoint.planned.contains_key(name)
}

/// Whether all changes work, and only bystanders have failed.
fn is_unrelated(failure: &Failure, checkpoint: &Checkpoint) -> bool {
    failure.spares_written
        && !failure.is_overruled
        && !failure.services.is_empty()
        && !checkpoint.changed().is_empty()
        && failure.services.iter().all(|name| is_bystander(checkpoint, name))
}

fn keeps_failure(deploy: &Deploy, name: &str) -> bool {
    let mut services = deploy.stack.services.iter();
    services.any(|service| service.spec.name == name && service.keeps_failure)
}

fn name_of(target: &Target) -> String {
    let number = target.number;
    number.map_or("the previous version".into(), |number| {
        format!("revision {number}")
    })
}
