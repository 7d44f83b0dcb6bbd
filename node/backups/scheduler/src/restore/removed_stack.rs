//! Brings a removed stack back, once its data is restored.

use super::application::services_of;
use super::choice::Choice;
use super::{Order, Outcome};
use crate::Scheduler;
use crate::progress::Progress;
use shoal_api_backend::Result;
use shoal_api_types::backup::{CLUSTER_REPOSITORY, SourceKind};
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::target::repository;

impl Scheduler {
    /// Creates the services of a removed stack, as they were at the time of its restored snapshots.
    pub(super) async fn recreate_stack(
        &self,
        order: &Order,
        chosen: &[&Choice],
        outcome: &mut Outcome,
        progress: &Progress,
    ) -> Result<()> {
        let choice = chosen
            .iter()
            .filter(|choice| choice.subject.kind == SourceKind::Service)
            .max_by_key(|choice| choice.time);
        let (Some(stack), Some(choice), Some(state)) = (&order.meaning.stack, choice, self.state()?) else {
            return Ok(());
        };
        if !order.is_whole() || !services_of(&state, stack).is_empty() {
            return Ok(());
        }
        // Scripts rehearse with the backups of another cluster, whose services must not start here.
        let backup = choice
            .backup
            .as_ref()
            .filter(|backup| order.is_managed || !backup.source.awaits_restore);
        let Some(backup) = backup else {
            progress.report(
                stack,
                "WARNING: the stack has no services: deploy it to use the restored data",
            );
            return Ok(());
        };
        let repository = repository(&self.target(&backup.source.target).await?, CLUSTER_REPOSITORY);
        let mut failures = Vec::new();
        match self
            .jobs
            .saved_stack(&repository, stack, choice.time)
            .await
            .map_err(api_error)
        {
            Ok((saved, warnings)) => {
                order.begin_change(progress)?;
                failures = warnings;
                for service in services_of(&saved, stack) {
                    let name = &service.spec.name;
                    match self
                        .swarm
                        .manager_control()?
                        .recreate_service(&saved, &service)
                        .await
                    {
                        Ok(true) => progress.report(
                            name,
                            "created again from the backup; it had completed, and does not run again",
                        ),
                        Ok(false) => progress.report(name, "created again from the backup"),
                        Err(error) => failures.push(format!(
                            "could not create {name} again, so deploy the stack: {error}"
                        )),
                    }
                    outcome.started.insert(name.clone());
                }
            }
            Err(error) => failures.push(format!(
                "could not create the services of {stack} again, so deploy it: {error}"
            )),
        }
        match order.is_managed {
            true => outcome.not_started.extend(failures),
            false => failures
                .iter()
                .for_each(|why| progress.report(stack, format!("WARNING: {why}"))),
        }
        Ok(())
    }
}
