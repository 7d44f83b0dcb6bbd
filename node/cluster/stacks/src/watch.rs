//! Shows each service's progress until all are ready, and explains failures.

use crate::applier::{Applier, Failure};
use crate::{api, evidence};
use anyhow::{Context, Result, anyhow, bail};
use shoal_api_types::swarm::{OutputLine, Service, Task, Tone};
use shoal_node_core_compose::jobs;
use shoal_node_core_compose::progress::{Observation, State, Watched, observe};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// After a failure that ends a deploy, for its dependents to be reported as held back. An outage may last meanwhile.
const FAILURE_DELAY: Duration = Duration::from_secs(3);
const DELAY_MAX: Duration = Duration::from_secs(2);
/// The failures that get their logs. A node that does not respond costs seconds for each.
const EVIDENCE_MAX: usize = 10;
/// The leader stores the error with the revision.
const ERROR_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub(crate) struct Options<'a> {
    /// Shows no service that was not written and has been ready all the time.
    pub hides_unchanged: bool,
    /// Whether this service's failure ends the wait for the others.
    pub is_fatal: Option<&'a dyn Fn(&str) -> bool>,
    /// The services that run only once if they exit with 0.
    pub first_runs: Option<&'a BTreeSet<String>>,
}

impl Applier<'_> {
    pub async fn until_ready(&self, watched: Vec<Watched>) -> Result<()> {
        let watched = self.watch(watched, Options::default()).await;
        watched.map_err(|failure| anyhow!(failure.error))
    }

    pub(crate) async fn watch(&self, mut watched: Vec<Watched>, options: Options<'_>) -> Result<(), Failure> {
        let (began, mut failed_at) = (Instant::now(), None);
        let mut is_shown = vec![!options.hides_unchanged; watched.len()];
        let width = watched.iter().map(|one| one.name.len()).max().unwrap_or(0);
        let (seen, is_late) = loop {
            let look = async || {
                let seen = self.look(&watched, began).await?;
                let is_ending = self.end_first_runs(options.first_runs, &seen).await?;
                anyhow::Ok((seen, is_ending))
            };
            let looked = self.retry(look).await;
            let (seen, is_ending) =
                looked.context("could not follow the rollout, which the cluster continues")?;
            if !is_ending {
                observe(&mut watched, &seen);
            }
            let rows = watched.iter().zip(&mut is_shown).filter_map(|(one, is_shown)| {
                *is_shown |= one.is_written() || one.state != State::Ready;
                is_shown.then(|| row(one, width))
            });
            self.host.show(rows.collect());
            let is_fatal = |one: &Watched| {
                one.state == State::Failed && options.is_fatal.is_some_and(|it| it(&one.name))
            };
            if watched.iter().any(is_fatal) {
                failed_at.get_or_insert_with(Instant::now);
            }
            let is_late = self.is_late(began);
            if is_late
                || watched.iter().all(|one| one.state.is_final())
                || failed_at.is_some_and(|at| at.elapsed() >= FAILURE_DELAY)
            {
                break (seen, is_late);
            }
            // Large stacks are polled less often, and so are long waits, which no client ends after `--detach`.
            let delay =
                Duration::from_micros(200) * seen.tasks.len() as u32 + DELAY_MAX.min(began.elapsed() / 200);
            tokio::time::sleep(api::POLL_INTERVAL + delay).await;
        };
        self.host.show(Vec::new());
        for one in watched.iter().filter(|one| one.state == State::Ready) {
            for warning in one.failed_attempts().iter().chain(&one.doubt) {
                let warning = warning.replace(char::is_control, " ");
                self.warn(format!("warning: {}: {warning}", one.name));
            }
        }
        watched.retain(|one| one.state.is_failure() || (is_late && one.state != State::Ready));
        match watched.is_empty() {
            true => Ok(()),
            false => Err(self.explain(&watched, &seen).await),
        }
    }

    async fn explain(&self, failed: &[Watched], seen: &Observation) -> Failure {
        let mut failure = Failure {
            error: format!("stack {} failed:", self.stack),
            services: Vec::new(),
            is_overruled: failed.iter().any(Watched::is_overruled),
            spares_written: !failed.iter().any(Watched::is_written),
        };
        for one in failed {
            if failure.error.len() > ERROR_BYTES_MAX {
                failure.error += "\n  and more";
                break;
            }
            let late = if one.state.is_final() { "" } else { "timed out at " };
            failure.error += &format!("\n  {}: {late}{}", one.name, one.text);
            if matches!(one.state, State::Held | State::Waiting) {
                continue;
            }
            failure.services.push(one.name.clone());
            let service = seen.services.iter().find(|service| service.spec.name == one.name);
            if let Some(service) = service.filter(|_| failure.services.len() <= EVIDENCE_MAX) {
                let found = evidence::gather(self.client, self.stack, service, &one.text).await;
                failure.error += &found.unwrap_or_default();
            }
        }
        failure
    }

    /// Waits until no running job would be interrupted by stopping the tasks of the services `stopped`.
    pub(crate) async fn until_jobs_end(&self, stopped: &BTreeSet<String>) -> Result<()> {
        let (began, mut announced) = (Instant::now(), String::new());
        while !stopped.is_empty() {
            let look = async || {
                tokio::try_join!(
                    api::objects(self.client, "/services", self.stack),
                    api::objects(self.client, "/tasks", self.stack)
                )
            };
            let (services, tasks): (Vec<Service>, Vec<Task>) = self.retry(look).await?;
            let Some(job) = jobs::endangered(&services, &tasks, stopped) else {
                break;
            };
            let name = &job.spec.name;
            if self.is_late(began) {
                bail!(
                    "the job {name} is still running: repeat the command when it has ended, or end it with `shoal service rm {name}`"
                );
            }
            if announced != *name {
                self.warn(format!(
                    "waiting for the running job {name} to end; `shoal service rm {name}` ends it"
                ));
                announced.clone_from(name);
            }
            tokio::time::sleep(api::POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn is_late(&self, began: Instant) -> bool {
        self.timeout.is_some_and(|timeout| began.elapsed() >= timeout)
    }

    async fn look(&self, watched: &[Watched], began: Instant) -> Result<Observation> {
        // Tasks first: after a rollback the old ones are up to date again, which only the service reveals.
        let tasks = api::up_to_date_tasks(self.client, self.stack).await?;
        let services: Vec<Service> = api::objects(self.client, "/services?status=true", self.stack).await?;
        let mut explanations = Vec::new();
        for service in services
            .iter()
            .filter(|service| watched.iter().any(|one| one.needs_explanation(service)))
        {
            match self
                .client
                .get(&format!("/services/{}/explain", service.id))
                .await
            {
                // The next look reports the removal.
                Err(error) if error.status() == Some(404) => {}
                explanation => explanations.push(explanation?),
            }
        }
        Ok(Observation {
            services,
            tasks,
            explanations,
            elapsed: began.elapsed(),
            now: self.host.now(),
        })
    }
}

fn row(one: &Watched, width: usize) -> OutputLine {
    let (tone, mark) = match one.state {
        State::Waiting => (Tone::Faint, '·'),
        State::Starting => (Tone::Busy, '·'),
        State::Crashing => (Tone::Changed, '·'),
        State::Ready => (Tone::Good, '✓'),
        State::Held => (Tone::Changed, '✗'),
        State::Failed => (Tone::Bad, '✗'),
    };
    let text = one.text.replace(char::is_control, " ");
    tone.line(format!("{mark} {:width$}  {text}", one.name))
}
