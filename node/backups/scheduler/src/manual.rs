//! `shoal backup run`.

use crate::backup::Run;
use crate::progress::{Messages, Progress};
use crate::store::select;
use crate::{Scheduler, now};
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::{RunBackups, Source, SourceKind};
use shoal_node_core_backup::records::is_same;
use shoal_node_core_backup::wanted::Wanted;
use shoal_node_core_backup::{approval, listing, runs, selection, services};

impl Scheduler {
    /// Replaces the name of a container without a source by those of the sources that save its data. A stack's data may be saved
    /// with another stack too.
    async fn resolve_visitors(&self, names: Vec<String>, sources: &[Source]) -> Result<Vec<String>> {
        let is_known = |name: &String| !selection::select(sources, name).is_empty();
        let state = self.state()?.unwrap_or_default();
        let with_foreign = |name: String| {
            let foreign = services::foreign_sources(&state, sources, &name);
            let own = (foreign.is_empty() || is_known(&name)).then_some(name);
            let foreign = foreign
                .iter()
                .map(|source| format!("{}/{}", source.target, source.name));
            Vec::from_iter(foreign.chain(own))
        };
        let names: Vec<String> = names.into_iter().flat_map(with_foreign).collect();
        if names.iter().all(is_known) {
            return Ok(names);
        }
        let (facts, _) = self.data_facts().await?;
        let resolve = |name: String| match listing::savers(&facts, &name) {
            savers if savers.is_empty() || is_known(&name) => vec![name],
            savers => Vec::from_iter(
                savers
                    .iter()
                    .map(|source| format!("{}/{}", source.target, source.name)),
            ),
        };
        Ok(names.into_iter().flat_map(resolve).collect())
    }

    pub(crate) async fn run_now(&self, RunBackups { names, reset }: RunBackups) -> Result<Messages> {
        if reset && names.is_empty() {
            return Err(Error::invalid("--reset needs the name of a service or container"));
        }
        let wanted = self.discover().await?;
        let mut all = self.stored_sources().await?;
        all.retain(|source| source.active);
        // A label that names an unknown target has no source, and must fail rather than be skipped.
        let unknown = wanted
            .iter()
            .filter(|wanted| all.iter().all(|source| source.target != wanted.target));
        let unknown: Vec<_> = unknown.map(Wanted::source).collect();
        let candidates = [&all[..], &unknown].concat();
        let names = self.resolve_visitors(names, &candidates).await?;
        let selected = select(candidates, &names)?;
        let mut waiting: Vec<_> = names
            .iter()
            .flat_map(|name| approval::waiting(&all, name))
            .collect();
        waiting.retain(|source| !selected.contains(source));
        let is_state = |source: &Source| source.subject.kind == SourceKind::Cluster;
        all.retain(|state| is_state(state) && selected.iter().any(|source| source.target == state.target));

        let this = self.clone();
        Ok(Progress::spawn(move |progress| async move {
            let (this, progress, selected) = (&this, &progress, &selected);
            for source in &waiting {
                progress.report(
                    &source.name,
                    format!("WARNING: not backed up: {}", approval::refusal(source)),
                );
            }
            let name = runs::name(now());
            let reset: &[Source] = if reset { selected } else { &[] };
            let run = Run {
                name: &name,
                reset,
                is_scheduled: false,
                progress,
            };
            let data: Vec<_> = selected
                .iter()
                .filter(|source| !is_state(source))
                .cloned()
                .collect();
            let mut results = this.run_requested(data, run).await?;
            // The state comes last, so that its catalog has these backups.
            let stored = this.stored_sources().await?;
            let is_saved = |old: &Source| stored.iter().any(|new| is_same(old, new) && old.last != new.last);
            if selected.iter().any(|source| is_state(source) || is_saved(source)) {
                results.extend(this.run_all(all, run).await);
            }
            progress.conclude("back up", results)?;
            let mut partial = this.stored_sources().await?;
            partial.retain(|source| {
                let is_partial = (!source.subject.skipped.is_empty() && !source.subject.allows_partial)
                    || source.unsaved().next().is_some();
                is_partial && !is_state(source) && selected.iter().any(|own| is_same(own, source))
            });
            Ok(match partial.is_empty() {
                true => "Backup complete".into(),
                false => "Backup complete, except for the data named above: see `shoal status`".into(),
            })
        }))
    }
}
