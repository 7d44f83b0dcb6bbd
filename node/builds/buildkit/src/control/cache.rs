//! What the builder keeps: the steps' layers and mounts of the build cache, and copies of build contexts.

use crate::files::contexts::Kept;
use crate::server::Shared;
use shoal_api_backend::PruneBuildCache;
use shoal_api_buildkit::control::{DiskUsageRequest, PruneRequest, UsageRecord};
use shoal_api_types::Filters;
use shoal_api_types::build::BuildCache;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tonic::Status;

const CONTEXT: &str = "source.local";
/// Matches no record. A filter without any value would match all.
const NO_ID: &str = "none";

pub(crate) async fn usage(shared: &Shared, request: &DiskUsageRequest) -> Result<Vec<UsageRecord>, Status> {
    let filters = Terms::parse(&request.filter)?;
    let mut records: Vec<UsageRecord> = cached(shared).await?.into_iter().map(of_cache).collect();
    records.extend(shared.contexts.kept().iter().map(of_context));
    let age = Duration::from_nanos(u64::try_from(request.age_limit).unwrap_or_default());
    let is_recent = |record: &UsageRecord| {
        let used = record
            .last_used_at
            .and_then(|time| SystemTime::try_from(time).ok());
        used.is_some_and(|used| used.elapsed().unwrap_or_default() < age)
    };
    records.retain(|record| filters.admit(record) && !is_recent(record));
    Ok(records)
}

/// Returns what went.
pub(crate) async fn prune(shared: &Arc<Shared>, request: &PruneRequest) -> Result<Vec<UsageRecord>, Status> {
    let filters = Terms::parse(&request.filter)?;
    let age = Duration::from_nanos(u64::try_from(request.keep_duration).unwrap_or_default());
    let before = cached(shared).await?;
    let mut options = PruneBuildCache {
        all: request.all,
        filters: Filters::new(),
        reserved_space: request.reserved_space,
        max_used_space: request.max_used_space,
        min_free_space: request.min_free_space,
    };
    for term in filters.0.iter().filter(|term| term.operator == "==") {
        options.filters.add(&term.key, term.value.clone());
    }
    // The builder knows equality only, so it is told the ids that other terms select. buildx sends `--filter id=X` as `id~=X`.
    if filters.0.iter().any(|term| term.operator != "==") {
        options.filters = Filters::new();
        options.filters.add("id", NO_ID);
        for record in before
            .iter()
            .cloned()
            .map(of_cache)
            .filter(|record| filters.admit(record))
        {
            options.filters.add("id", record.id);
        }
    }
    if !age.is_zero() {
        options.filters.add("until", format!("{}s", age.as_secs()));
    }
    let report = shared
        .cache
        .prune(options)
        .await
        .map_err(|error| Status::unknown(error.message))?;
    let gone: HashSet<&String> = report.caches_deleted.iter().collect();
    let mut records: Vec<UsageRecord> = before
        .into_iter()
        .filter(|cache| gone.contains(&cache.id))
        .map(of_cache)
        .collect();
    // Bounds of space are for the steps: a context is bounded by itself.
    if request.reserved_space == 0 && request.max_used_space == 0 && request.min_free_space == 0 {
        let shared = shared.clone();
        let unused = move |kept: &Kept| {
            let old = kept.used.elapsed().is_ok_and(|unused| unused >= age);
            old && filters.admit(&of_context(kept))
        };
        let contexts = shoal_node_spawn::spawn_blocking(move || shared.contexts.prune(unused)).await;
        let contexts = contexts.map_err(|error| Status::internal(error.to_string()))?;
        records.extend(contexts.iter().map(of_context));
    }
    Ok(records)
}

async fn cached(shared: &Shared) -> Result<Vec<BuildCache>, Status> {
    shared
        .cache
        .usage()
        .await
        .map_err(|error| Status::unknown(error.message))
}

fn of_cache(cache: BuildCache) -> UsageRecord {
    UsageRecord {
        mutable: cache.kind == "exec.cachemount",
        id: cache.id,
        in_use: cache.in_use,
        size: cache.size,
        created_at: cache.created_at.system_time().map(Into::into),
        last_used_at: cache
            .last_used_at
            .and_then(|time| time.system_time())
            .map(Into::into),
        usage_count: cache.usage_count,
        description: cache.description,
        record_type: cache.kind,
        shared: cache.shared,
        parents: cache.parents.iter().cloned().collect(),
    }
}

fn of_context(kept: &Kept) -> UsageRecord {
    UsageRecord {
        id: kept.id.clone(),
        mutable: true,
        in_use: kept.in_use,
        size: i64::try_from(kept.bytes).unwrap_or(i64::MAX),
        created_at: Some(kept.used.into()),
        last_used_at: Some(kept.used.into()),
        usage_count: 1,
        description: "local source for context".into(),
        record_type: CONTEXT.into(),
        ..UsageRecord::default()
    }
}

/// `type==regular,id~=abc`: all parts must hold.
struct Terms(Vec<Term>);

struct Term {
    key: String,
    operator: &'static str,
    value: String,
}

impl Terms {
    fn parse(texts: &[String]) -> Result<Terms, Status> {
        let mut texts = texts.iter().filter(|text| !text.is_empty());
        let terms = texts.next().into_iter().flat_map(|text| text.split(','));
        match texts.next() {
            None => terms.map(Term::parse).collect::<Result<_, _>>().map(Terms),
            Some(_) => Err(Status::invalid_argument(
                "only one filter is allowed, with terms such as type==regular",
            )),
        }
    }

    fn admit(&self, record: &UsageRecord) -> bool {
        self.0.iter().all(|term| term.admits(record))
    }
}

impl Term {
    fn parse(text: &str) -> Result<Term, Status> {
        for operator in ["==", "!=", "~="] {
            if let Some((key, value)) = text.split_once(operator) {
                let value = value.trim_matches('"').to_owned();
                let key = key.trim().to_owned();
                return Ok(Term { key, operator, value });
            }
        }
        let key = text.trim().to_owned();
        Ok(Term {
            key,
            operator: "==",
            value: "true".into(),
        })
    }

    fn admits(&self, record: &UsageRecord) -> bool {
        let flag = |is: bool| is.to_string();
        let value = match self.key.as_str() {
            "id" => record.id.clone(),
            "type" => record.record_type.clone(),
            "description" => record.description.clone(),
            "inuse" => flag(record.in_use),
            "mutable" => flag(record.mutable),
            "immutable" => flag(!record.mutable),
            "shared" => flag(record.shared),
            "private" => flag(!record.shared),
            _ => return false,
        };
        match self.operator {
            "==" => value == self.value,
            "!=" => value != self.value,
            _ => value.contains(&self.value),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_filtered() {
        let record = UsageRecord {
            id: "abc".into(),
            record_type: "regular".into(),
            ..UsageRecord::default()
        };
        let admits = |text: &str| Terms::parse(&[text.to_owned()]).is_ok_and(|terms| terms.admit(&record));
        assert!(
            admits("") && admits("type==regular") && admits("type==regular,id==abc") && admits("private")
        );
        assert!(!admits("type==regular,id==b") && !admits("shared") && !admits("nothing==1"));
    }
}
