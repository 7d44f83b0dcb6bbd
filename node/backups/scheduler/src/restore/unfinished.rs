//! Continues or gives up the restores that were interrupted.

use super::meaning::items;
use super::running::{Stage, key};
use super::{Order, Outcome};
use crate::Scheduler;
use crate::progress::Progress;
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::{RestoreHold, RestorePlan, VersionJob};
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::restoring;
use shoal_node_core_cluster::volumes::restore_hold;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const TIDY_INTERVAL: Duration = Duration::from_secs(10);
/// A cancelled restore ends within this time, unless a node is downloading or switching for it.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);

impl Scheduler {
    /// Finishes interrupted restores, and expires kept versions. Runs on every node until it is dropped.
    pub async fn keep_restoring(self) {
        let of_node = async {
            let mut last_error = None;
            loop {
                let error = self.jobs.tidy_versions().await.err();
                if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                    tracing::warn!(%error, "could not finish a restore, or remove an expired version");
                }
                last_error = error;
                sleep(TIDY_INTERVAL).await;
            }
        };
        let of_leader = async {
            let mut tasks = JoinSet::new();
            loop {
                while tasks.try_join_next().is_some() {}
                // A download that has failed would cost its traffic again and again, so it waits for the user.
                for plan in self.plans(|hold| {
                    hold.failure.is_empty() || hold.plan.steps.iter().all(|step| !step.deferred)
                }) {
                    tasks.spawn(self.clone().take_over(plan));
                }
                sleep(TIDY_INTERVAL).await;
            }
        };
        tokio::select! {
            () = of_node => {}
            () = of_leader => {}
        }
    }

    /// The plans that hold services, if this node leads.
    pub(super) fn unfinished(&self) -> Vec<RestorePlan> {
        self.plans(|_| true)
    }

    fn plans(&self, is_meant: fn(&RestoreHold) -> bool) -> Vec<RestorePlan> {
        let Some(state) = self.state().ok().flatten().filter(|_| self.leads()) else {
            return Vec::new();
        };
        let plans: BTreeMap<_, _> = restore_hold::held(&state)
            .filter(|(_, hold)| is_meant(hold))
            .map(|(_, hold)| (hold.plan.id, &hold.plan))
            .collect();
        plans.into_values().cloned().collect()
    }

    async fn take_over(self, plan: RestorePlan) {
        let keys: Vec<_> = plan.steps.iter().map(|step| key(&step.subject)).collect();
        if let Some(_running) = self.restores.try_resume(plan.id, &keys)
            // This read waits until a new leader's state is current.
            && self.stored_sources().await.is_ok()
            && self.unfinished().contains(&plan)
        {
            // The failure is stored, and shown as a problem.
            let _ = Box::pin(self.finish(&plan, false, &mut Outcome::default(), &Progress::default())).await;
        }
    }

    /// Whether the order repeats an unfinished restore, and that has now ended.
    pub(super) async fn continue_restore(
        &self,
        order: &Order,
        outcome: &mut Outcome,
        progress: &Progress,
    ) -> bool {
        let command = restoring::command(&order.request);
        let Some(plan) = self
            .unfinished()
            .into_iter()
            .find(|plan| order.is_managed && plan.command == command)
        else {
            return false;
        };
        progress.report(&plan.name, "continuing the unfinished restore");
        let result = Box::pin(self.finish(&plan, false, outcome, progress)).await;
        if let Err(error) = &result {
            progress.report(
                &plan.name,
                format!(
                    "starting over: {}",
                    error.message.lines().next().unwrap_or_default()
                ),
            );
            outcome.restored.clear();
        }
        result.is_ok()
    }

    fn unfinished_of(&self, order: &Order) -> Vec<RestorePlan> {
        let (mut plans, keys) = (self.unfinished(), order.meaning.keys());
        plans.retain(|plan| {
            plan.steps
                .iter()
                .any(|step| plan.name == order.request.name || keys.contains(&key(&step.subject)))
        });
        plans
    }

    pub(super) async fn cancel_restore(&self, order: &Order, progress: &Progress) -> Result<String> {
        let (name, keys) = (&order.request.name, order.meaning.keys());
        let had_plans = !self.unfinished_of(order).is_empty();
        let stage = self.restores.cancel(&keys);
        let is_in_time = !had_plans && stage.is_some_and(|stage| stage != Stage::Changing);
        let running = self.restores.enqueue(keys);
        if timeout(CANCEL_TIMEOUT, running.take_turn()).await.is_err() {
            if is_in_time {
                return Ok(format!(
                    "Cancelled the restore of {name}, which has changed nothing. Its download is discarded when it ends"
                ));
            }
            progress.report(
                name,
                "the restore has begun to stop services or to change data: waiting for its current step to end",
            );
            running.take_turn().await;
        }
        let (plans, mut is_found) = (self.unfinished_of(order), false);
        let mut names: Vec<String> = order
            .meaning
            .subjects()
            .flat_map(|(_, subject)| items(subject))
            .cloned()
            .collect();
        names.extend(
            order
                .meaning
                .sources
                .iter()
                .flat_map(|source| source.identities.keys())
                .chain(&order.meaning.item)
                .cloned(),
        );
        names.extend(
            plans
                .iter()
                .flat_map(|plan| &plan.steps)
                .flat_map(|step| step.fill.names.values())
                .cloned(),
        );
        for node in self.nodes() {
            if !node.down && self.has_versions(&node.id) {
                let report = self
                    .version_job(&node.id, VersionJob::Cancel { names: names.clone() })
                    .await;
                is_found |= report.map_err(api_error)?.versions.changed;
            }
        }
        for plan in &plans {
            self.swarm
                .manager_control()?
                .release_restore(plan.id, false)
                .await?;
        }
        match is_found || !plans.is_empty() {
            true => Ok(format!(
                "Gave up the restore of {name}. Its data may be incomplete or from different times: see `shoal data ls {name}`.\n\
                 What it has stopped stays stopped until `shoal stack start`, `shoal service start` or `shoal start`"
            )),
            false if is_in_time => Ok(format!(
                "Cancelled the restore of {name}, which has changed nothing"
            )),
            false if stage.is_some() => Ok(format!(
                "The restore of {name} has ended, and what it had stopped starts again. If it was too late to cancel, \
                 `shoal data ls {name}` has a new kept version"
            )),
            false => Err(Error::not_found(format!("{name:.128} has no unfinished restore"))),
        }
    }
}
