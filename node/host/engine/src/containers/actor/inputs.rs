//! Handles the messages to a container's actor.

use super::Actor;
use crate::blocking::blocking;
use crate::clock;
use crate::containers::interruption;
use crate::error::{Error, Result, conflict};
use crate::state::{Input, Reply, Verdict};
use shoal_api_types::Slice;
use shoal_api_types::container::UpdateConfig;
use shoal_node_core_host::lifecycle;
use shoal_node_core_pod::ExtraLimits;
use shoal_node_drivers_shim::Exit;

impl Actor {
    pub(super) async fn handle(&mut self, input: Input) {
        // No client has waited for a start by the restart policy, so its failure is not this request's.
        self.waiters.take_failure();
        match input {
            Input::Update { reply, .. } | Input::Connect { reply, .. } | Input::Disconnect { reply, .. }
                if self.record.recreate.is_some() =>
            {
                drop(reply.send(self.record.refuse_during_recreate("change")))
            }
            Input::Edit { edit, reply } => {
                let mut record = (*self.record).clone();
                let saved = edit(&mut record).and_then(|()| self.keep(record.into()));
                self.publish();
                let _ = reply.send(saved);
            }
            Input::Start(reply) => {
                let verdict = self.step(lifecycle::Input::Start).await;
                self.answer_launch(verdict, reply);
            }
            Input::Stop {
                signal,
                timeout_ms,
                then,
                reply,
            } => {
                let state = &self.run.state;
                if then == lifecycle::Then::Shutdown && state.phase.is_live() && !state.is_stopping() {
                    interruption::mark(&self.record, &self.dir);
                }
                let was_stopped = matches!(
                    self.run.state.phase,
                    lifecycle::Phase::Created | lifecycle::Phase::Exited
                );
                let verdict = self
                    .step(lifecycle::Input::Stop {
                        signal,
                        timeout_ms,
                        then,
                    })
                    .await;
                // The state machine treats the restart of a stopped container as a plain start.
                if was_stopped && self.run.state.phase.is_live() {
                    self.emit(lifecycle::Action::Restart);
                }
                match verdict {
                    Ok(()) if self.run.state.is_stopping() => self.waiters.stop(reply),
                    verdict => self.answer_launch(verdict, reply),
                }
            }
            Input::Kill { signal, reply } => {
                let verdict = self.step(lifecycle::Input::Kill { signal }).await;
                match verdict {
                    Ok(()) if matches!(signal, 0 | 9) && self.run.state.phase.is_live() => {
                        self.waiters.end(reply)
                    }
                    verdict => drop(reply.send(Ok(verdict))),
                }
            }
            Input::Pause { to_read, reply } => {
                let verdict = self.step(lifecycle::Input::Pause { to_read }).await;
                let _ = reply.send(Ok(verdict));
            }
            Input::Unpause(reply) => {
                let verdict = self.step(lifecycle::Input::Unpause).await;
                let _ = reply.send(Ok(verdict));
            }
            Input::Remove {
                force,
                volumes,
                reply,
            } => {
                self.waiters.want_volumes_gone(volumes);
                match self.step(lifecycle::Input::Remove { force }).await {
                    Ok(()) => self.waiters.remove(reply, &self.view),
                    Err(refusal) => drop(reply.send(Ok(Err(refusal)))),
                }
            }
            Input::Rename { name, reply } => drop(reply.send(self.rename(name))),
            Input::Update { update, extra, reply } => drop(reply.send(self.update(*update, extra).await)),
            Input::FollowVolumes(reply) => {
                self.follow_volumes();
                let _ = reply.send(Ok(()));
            }
            Input::Unlink { alias, reply } => drop(reply.send(self.unlink(&alias).await)),
            Input::Connect {
                network,
                asked,
                reply,
            } => drop(reply.send(self.connect(&network, *asked).await)),
            Input::Disconnect {
                network,
                force,
                reply,
            } => drop(reply.send(self.disconnect(&network, force).await)),
            Input::Probed { result, run, age_ms } => {
                if self.probed(*result, run, age_ms) {
                    let timeout_ms = super::super::stop::timeout_ms(&self.record, None);
                    let _ = self.step(lifecycle::Input::Unhealthy { timeout_ms }).await;
                }
            }
            Input::Recover(reply) => {
                self.recover().await;
                let _ = reply.send(Ok(()));
            }
            Input::Boot => drop(self.step(lifecycle::Input::Boot).await),
            Input::Save(reply) => {
                self.persist_durably();
                let _ = reply.send(Ok(()));
            }
            Input::Exited(exit) => {
                self.drop_process();
                self.services.logs.after_exit(&self.record).await;
                self.exited(exit).await;
            }
            Input::OutOfMemory => drop(self.step(lifecycle::Input::OutOfMemory).await),
            Input::Tick => {
                if self.retry_save_at.is_some() {
                    self.persist_durably();
                }
                let _ = self.step(lifecycle::Input::Tick).await;
            }
        }
    }

    pub(super) async fn exited(&mut self, exit: Exit) {
        // The shim was killed or could not write its record, so the state is the only record of this exit.
        let unrecorded = exit.error.is_some();
        if unrecorded {
            // A killed shim leaves its cgroup, with any processes that outlived the first.
            let (groups, record) = (self.services.groups.clone(), self.record.clone());
            let clear = move || groups.clear(&record.host.resources.cgroup_parent, &record.id);
            let _ = shoal_node_spawn::spawn_blocking(clear).await;
        }
        let input = lifecycle::Input::Exited {
            exit_code: exit.code,
            oom_killed: exit.oom_killed,
            at: clock::from_system(exit.finished_at),
            error: exit.error.unwrap_or_default(),
        };
        let _ = self.step(input).await;
        if unrecorded && !self.view.borrow().gone {
            self.persist_durably();
        }
    }

    /// A start (or restart) is answered with the reason when the process could not be made.
    fn answer_launch(&mut self, verdict: Verdict, reply: Reply<Verdict>) {
        let failure = self.waiters.take_failure();
        let _ = reply.send(match (verdict, failure) {
            (Ok(()), Some(error)) => Err(error),
            (verdict, _) => Ok(verdict),
        });
    }

    fn rename(&mut self, name: String) -> Result<()> {
        let phase = self.run.state.phase;
        if matches!(phase, lifecycle::Phase::Removing | lifecycle::Phase::Dead) {
            return Err(conflict(format!(
                "container {} is marked for removal and cannot be renamed",
                self.record.id
            )));
        }
        let old = self.record.name.clone();
        let taken = self.services.registry().reserve(&name, &self.record.id);
        taken.map_err(|e| e.context("Error when allocating new name"))?;
        let mut record = (*self.record).clone();
        record.name = name.clone();
        if let Err(e) = self.keep(record.into()) {
            self.services.registry().release(&name, &self.record.id);
            return Err(e);
        }
        self.services.registry().release(&old, &self.record.id);
        self.renamed(&old);
        self.publish();
        let mut attributes = crate::state::attributes(&self.record);
        attributes.insert("oldName".into(), format!("/{old}"));
        self.services
            .events
            .publish("container", "rename", &self.record.id, attributes);
        Ok(())
    }

    fn follow_volumes(&mut self) {
        let mut record = (*self.record).clone();
        record.follow_volumes(self.services.volumes());
        self.record = record.into();
        // The daemon's next start finds the new names by itself.
        if let Err(error) = self.record.save(&self.dir) {
            tracing::warn!(id = %self.record.id, %error, "could not save the new names of a container's volumes");
        }
        self.publish();
    }

    /// The process keeps its environment, and forgets the name.
    async fn unlink(&mut self, alias: &str) -> Result<()> {
        let mut record = (*self.record).clone();
        let mut left = record.host.links.iter().cloned().collect::<Vec<_>>();
        left.retain(|link| shoal_node_networks::split_link(link).1 != alias);
        record.host.links = match left.is_empty() {
            true => Slice::nil(),
            false => left.into(),
        };
        self.keep(record.into())?;
        self.publish();
        if self.run.state.phase.is_live() {
            // Without inter-container communication, a rule kept the other container's ports open for this one.
            let networks = self.services.networks().clone();
            blocking(move || networks.converge(false)).await?;
            crate::launch::unlinked(&self.dir, alias)?;
        }
        Ok(())
    }

    async fn update(&mut self, update: UpdateConfig, extra: ExtraLimits) -> Result<()> {
        let mut record = (*self.record).clone();
        let cannot = |e: Error| e.context(format!("Cannot update container {}", self.record.id));
        if matches!(
            self.run.state.phase,
            lifecycle::Phase::Removing | lifecycle::Phase::Dead
        ) {
            return Err(cannot(conflict(
                "container is marked for removal and cannot be \"update\"",
            )));
        }
        super::super::update::merge(&mut record, update).map_err(cannot)?;
        if let Some(pod) = &mut record.pod {
            pod.limits.merge(extra);
        }
        if self.run.state.phase.is_live() {
            self.services.groups.limit(&record).map_err(cannot)?;
        }
        self.keep(record.into())?;
        self.publish();
        let attributes = crate::state::attributes(&self.record);
        self.services
            .events
            .publish("container", "update", &self.record.id, attributes);
        Ok(())
    }
}
