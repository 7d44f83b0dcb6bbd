//! The one operation that makes a version of data live, for `shoal data restore` and `shoal backup restore`.
//!
//! ```text
//! meaning: the name's data ─▶ choice: a version for each set ─▶ fill: new copies, on a suitable node
//!   ─▶ switch: hold the services, switch, record, release ─▶ application: what else it needs
//! ```

mod application;
mod choice;
mod content;
mod disks;
mod fill;
mod meaning;
mod moved;
mod placement;
mod predecessor;
mod removed_stack;
mod running;
mod shared;
mod snapshots;
mod switch;
mod unfinished;
mod wanted;

pub(crate) use running::Restores;

use crate::Scheduler;
use crate::progress::{Messages, Progress};
use choice::Choices;
use meaning::Meaning;
use running::Running;
use shoal_api_backend::{ClusterNode, Engines, Error, Result};
use shoal_api_types::backup::{KeptCopy, Replace, RestoreBackup, RestoreData, RestorePlan, SourceKind};
use shoal_node_core_backup::restoring;
use std::collections::BTreeSet;

/// A request of either route. Without a name it means all that awaits its restore.
struct Order {
    request: RestoreData,
    replace: Replace,
    /// False for `backup restore`, which refuses what runs, and restores each set on its own.
    is_managed: bool,
    node: Option<ClusterNode>,
    meaning: Meaning,
    /// What its earlier plans have restored, each after the id of its node.
    restored_folders: Vec<(String, String)>,
    /// None while it only reads.
    running: Option<Running>,
}

#[derive(Default)]
struct Outcome {
    restored: Vec<String>,
    /// Describes the mounts of those that their versions lack.
    omitted: Vec<String>,
    /// Describes those of them that make the restore a failure.
    lacked: BTreeSet<String>,
    /// For [`Order::restored_folders`].
    folders: Vec<(String, String)>,
    kept: Vec<KeptCopy>,
    /// The services that should run now.
    started: BTreeSet<String>,
    /// Describes what has not started again.
    not_started: Vec<String>,
    /// The user has to load them.
    dumps: Vec<choice::Choice>,
}

impl Order {
    fn is_all(&self) -> bool {
        self.request.name.is_empty()
    }

    fn is_beside(&self) -> bool {
        !self.request.as_name.is_empty()
    }

    /// Whether it replaces all data of its sets.
    fn is_whole(&self) -> bool {
        !self.is_beside() && self.request.path.is_empty() && self.meaning.item.is_none()
    }

    /// Whether the volume or folder is among the present mounts of the choice's services or containers.
    fn mounts(&self, choice: &choice::Choice, item: &str) -> bool {
        let mut subjects = self.meaning.sets.iter().map(|set| &set.subject);
        meaning::has(&choice.subject, item) || subjects.any(|subject| meaning::has(subject, item))
    }

    fn stops(&self) -> bool {
        self.is_managed && !self.is_beside()
    }
}

impl Scheduler {
    pub(crate) async fn restore_now(&self, request: RestoreBackup) -> Result<Messages> {
        if request.all != request.name.is_empty() {
            return Err(Error::invalid("give either a name or --all"));
        }
        if request.all && (request.force || !request.snapshot.is_empty()) {
            return Err(Error::invalid(
                "--force and --snapshot need a name, and cannot be used with --all",
            ));
        }
        let replace = if request.force {
            Replace::Expire
        } else {
            Replace::Refuse
        };
        let request = RestoreData {
            name: request.name,
            version: request.snapshot,
            node: request.node,
            ..RestoreData::default()
        };
        Ok(self.start(self.order(request, replace, false).await?))
    }

    pub(crate) async fn restore_version(&self, request: RestoreData) -> Result<Messages> {
        restoring::check(&request).map_err(Error::invalid)?;
        let replace = match request.discard_live {
            true => Replace::Discard,
            false if request.as_name.is_empty() => Replace::Keep,
            false => Replace::Refuse,
        };
        Ok(self.start(self.order(request, replace, true).await?))
    }

    async fn order(&self, request: RestoreData, replace: Replace, is_managed: bool) -> Result<Order> {
        let node = match request.node.as_str() {
            "" => None,
            _ if self.swarm.is_single_host() => return Err(Error::invalid("--node needs a swarm")),
            name => self.swarm.nodes(&[name]).await?.pop(),
        };
        disks::unless_full(self.discover().await)?;
        let meaning = self.meaning_of(&request).await?;
        Ok(Order {
            request,
            replace,
            is_managed,
            node,
            meaning,
            restored_folders: Vec::new(),
            running: None,
        })
    }

    fn start(&self, mut order: Order) -> Messages {
        let this = self.clone();
        Progress::spawn(move |progress| async move {
            if order.is_all() {
                // A node may have joined a moment ago.
                disks::unless_full(Box::pin(this.continue_survivors()).await)?;
                order.meaning = this.meaning_of(&order.request).await?;
            }
            if order.request.dry_run {
                Box::pin(this.preview_restore(&order, &progress)).await?;
                return Ok("Nothing was changed".to_owned());
            }
            if order.request.cancel {
                return Box::pin(this.cancel_restore(&order, &progress)).await;
            }
            order.running = Some(this.restores.enqueue(order.meaning.keys()));
            if let Some(running) = &order.running
                && !running.try_take_turn()
            {
                progress.report(
                    if order.is_all() {
                        "all"
                    } else {
                        &order.request.name
                    },
                    "waiting for another restore to end",
                );
                order.while_wanted(&progress, running.take_turn()).await?;
                disks::unless_full(this.discover().await)?;
                order.meaning = this.meaning_of(&order.request).await?;
            }
            let outcome = Box::pin(this.carry_out(&mut order, &progress)).await?;
            // A user who sees that the version does not start can go back at once.
            order.running = None;
            this.conclude_restore(&order, outcome, &progress).await
        })
    }

    async fn preview_restore(&self, order: &Order, progress: &Progress) -> Result<()> {
        let (name, mut plan) = (&order.request.name, RestorePlan::default());
        if order.request.cancel {
            progress.report(name, "would give up its unfinished restore");
            return Ok(());
        }
        let Choices {
            chosen,
            promotions,
            unavailable,
            dumps,
            failed,
        } = self.choose(order, progress).await?;
        progress.conclude("restore", failed)?;
        application::warn_of_mismatch(order, &chosen, progress);
        application::warn_of_later_deploy(&self.state()?.unwrap_or_default(), order, &chosen, progress);
        for choice in &chosen {
            self.fill(
                order,
                choice,
                chosen.len() == 1 && choice.items.len() == 1,
                &mut plan,
                progress,
            )
            .await?;
        }
        for step in &plan.steps {
            let names = Vec::from_iter(step.fill.names.values().map(|name| {
                format!("{name}/{}", step.fill.path)
                    .trim_end_matches('/')
                    .to_owned()
            }))
            .join(", ");
            progress.report(
                &step.name,
                match order.replace {
                    Replace::Refuse => format!("would create {names}"),
                    Replace::Discard => format!("would delete the live data in {names} for good"),
                    _ => format!("would restore {names}, and keep any live data as a version"),
                },
            );
            if step.fill.stops && step.subject.kind == SourceKind::Container {
                progress.report(&step.name, "would stop and start the containers that use it");
            }
        }
        for (service, _) in promotions {
            progress.report(
                &service,
                "would promote the standby copy, because the live data is lost",
            );
        }
        for dump in dumps {
            progress.report(
                &dump.name,
                "would not be restored: its backup is a dump, which you have to load yourself",
            );
        }
        for (name, why) in unavailable {
            progress.report(&name, format!("would not be restored: {why}"));
        }
        let services = application::to_stop(&self.state()?.unwrap_or_default(), order, &plan, progress);
        if !services.is_empty() {
            progress.report(
                name,
                format!("would stop and start {}", Vec::from_iter(services).join(", ")),
            );
        }
        Ok(())
    }

    async fn carry_out(&self, order: &mut Order, progress: &Progress) -> Result<Outcome> {
        let (name, mut outcome) = (&order.request.name.clone(), Outcome::default());
        order.check_wanted(progress)?;
        if self.continue_restore(order, &mut outcome, progress).await {
            return Ok(outcome);
        }
        let Choices {
            chosen,
            promotions,
            mut unavailable,
            dumps,
            mut failed,
        } = order
            .while_wanted(progress, self.choose(order, progress))
            .await??;
        // A stack must not end up with data from different times.
        if order.is_managed && !failed.is_empty() {
            return progress.conclude("restore", failed).map(|()| outcome);
        }
        outcome.omitted = application::warn_of_mismatch(order, &chosen, progress);
        application::warn_of_later_deploy(&self.state()?.unwrap_or_default(), order, &chosen, progress);
        outcome.lacked = self.lacked_volumes(order, &chosen)?;
        for batch in chosen.chunks(if order.is_managed { usize::MAX } else { 1 }) {
            if let Err(error) = Box::pin(self.restore_together(order, batch, &mut outcome, progress)).await {
                failed.push((
                    if order.is_managed { name } else { &batch[0].name }.clone(),
                    Err(self.with_remedies(order, batch, error)),
                ));
            }
            order.restored_folders.append(&mut outcome.folders);
        }
        if failed.is_empty() {
            self.promote_all(order, promotions, &mut outcome, progress)
                .await?;
            unavailable.extend(self.still_lost(order, progress).await?);
        }
        if !(failed.is_empty() && unavailable.is_empty()) {
            for steps in Box::pin(self.how_to_load(order, &dumps)).await? {
                progress.report(name, steps);
            }
        }
        if unavailable.len() == 1 && chosen.is_empty() && !order.is_all() {
            failed.extend(
                unavailable
                    .pop()
                    .map(|(name, why)| (name, Err(Error::not_found(why)))),
            );
        }
        unavailable.sort();
        unavailable.dedup();
        for (name, why) in &unavailable {
            progress.report(name, format!("not restored: {why}"));
        }
        progress.conclude("restore", failed)?;
        if !unavailable.is_empty() {
            let mut missing: Vec<_> = unavailable.into_iter().map(|(name, _)| name).collect();
            missing.dedup();
            let why = format!("data is still missing for {}", missing.join(", "));
            if !order.is_managed || outcome.kept.is_empty() {
                return Err(Error::not_found(why));
            }
            // The summary has the way back.
            outcome.not_started.push(why);
            return Ok(outcome);
        }
        let versions = Vec::from_iter(chosen.iter().chain(&dumps));
        Box::pin(self.recreate_stack(order, &versions, &mut outcome, progress)).await?;
        self.advise(order, &chosen, &outcome, progress)?;
        outcome.dumps = dumps;
        Ok(outcome)
    }

    async fn conclude_restore(
        &self,
        order: &Order,
        mut outcome: Outcome,
        progress: &Progress,
    ) -> Result<String> {
        let name = &order.request.name;
        if outcome.restored.is_empty() && outcome.dumps.is_empty() {
            return Ok("Nothing to restore".to_owned());
        }
        outcome.restored.dedup();
        let mut summary = format!("Restored {}", outcome.restored.join(", "));
        if outcome.restored.is_empty() {
            summary = "No data was changed".to_owned();
        } else if order.is_beside() {
            summary += &format!(" as {}. The live data is unchanged", order.request.as_name);
        } else if !outcome.omitted.is_empty() {
            summary += &format!(", except what the version lacks: {}", outcome.omitted.join(", "));
        }
        if order.is_managed {
            for version in BTreeSet::from_iter(outcome.kept.iter().map(KeptCopy::version)) {
                summary += &format!(
                    "\nThe replaced data is kept. To delete it: shoal data rm {name} --version {version}\n\
                     To go back to it: shoal data restore {name} --version {version}"
                );
            }
            self.await_started(name, &mut outcome, progress).await?;
        }
        let steps = Box::pin(self.how_to_load(order, &outcome.dumps)).await?;
        outcome
            .not_started
            .extend(steps.into_iter().chain(outcome.lacked));
        match outcome.not_started.is_empty() {
            true => Ok(summary),
            false => Err(Error::system(format!(
                "{}\n{summary}",
                outcome.not_started.join("\n")
            ))),
        }
    }
}
