//! The changes of one host's record, and the time of its next order.

use super::failure::Failure;
use super::pem::{Bundle, CLOCK_SKEW_MAX};
use shoal_api_types::Timestamp;
use shoal_api_types::ingress::{CertificateFailure, FailureReason};
use shoal_raft_objects::certificate::{Issued, Order};
use shoal_raft_objects::{Certificate, Time, Write};
use shoal_raft_store::State;
use std::time::Duration;

pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);
/// Let's Encrypt allows five failed validations of a name in an hour. This uses four, and leaves one for `retry`.
const BACK_OFF_MINUTES: [u64; 6] = [1, 5, 15, 45, 120, 360];
const TRANSIENT_DELAY_MIN: Duration = Duration::from_secs(5);
const TRANSIENT_DELAY_MAX: Duration = Duration::from_secs(600);
/// Let's Encrypt's longest limit lasts a week.
const RETRY_AFTER_MAX: Duration = DAY.saturating_mul(7);
/// Half of a proposal.
const RETRY_BYTES_MAX: usize = 4 << 20;
/// An upper estimate for a record without its chain.
const RECORD_BYTES: usize = 1024;

/// Creates the record if there is none. `None` if `edit` changes nothing.
pub fn change(state: &State, host: &str, edit: impl FnOnce(&mut Certificate)) -> Option<Write> {
    let stored = state.certificate(&host.into());
    let empty = Certificate {
        id: host.into(),
        name: host.into(),
        ..Certificate::default()
    };
    let old = stored.map_or(&empty, |stored| &**stored);
    let mut new = old.clone();
    edit(&mut new);
    (new != *old).then(|| match stored {
        Some(_) => Write::Update {
            object: new.into(),
            touched: old.meta.touched,
        },
        None => Write::Create(new.into()),
    })
}

/// Ends the back-off of one host, or of all. The count of attempts stays, so that each call adds only one.
pub fn retry(state: &State, host: Option<&str>) -> Vec<Write> {
    let mut bytes = 0;
    (state.certificates().iter())
        .filter(|record| record.failure.is_some() && host.is_none_or(|host| host == record.name))
        .take_while(|record| {
            bytes += RECORD_BYTES + record.issued.as_ref().map_or(0, |issued| issued.pem.chain.len());
            bytes <= RETRY_BYTES_MAX
        })
        .filter_map(|record| {
            change(state, &record.name, |record| {
                (record.retry_at, record.failure) = (None, None)
            })
        })
        .collect()
}

/// Stores a new certificate. `directory` is empty for the internal CA.
pub fn install(record: &mut Certificate, bundle: &Bundle, directory: &str, now: Time) {
    let third = bundle.not_after.since(bundle.not_before) / 3;
    let renew_at = bundle.not_after.before(third);
    record.issued = Some(Issued {
        pem: bundle.pem.clone(),
        directory: directory.into(),
        issuer: bundle.issuer.clone(),
        not_before: bundle.not_before,
        not_after: bundle.not_after,
        renew_at,
    });
    (record.order, record.failure, record.retry_at, record.attempts) = (None, None, None, 0);
    // A wrong clock must not use up the five certificates that a name gets in a week.
    if renew_at <= now {
        let why = "the new certificate is already due for renewal: check the leader's clock";
        let failure = Failure {
            retry_after: third.min(2 * DAY),
            ..Failure::new(FailureReason::Other, why)
        };
        fail(record, &failure, directory, now);
    }
}

/// Stores a failed attempt and its back-off. The current certificate stays.
pub fn fail(record: &mut Certificate, failure: &Failure, directory: &str, now: Time) {
    if record.failed_directory != directory {
        (record.attempts, record.failure) = (0, None);
    }
    let delay = if failure.is_transient {
        let repeated = record
            .failure
            .as_ref()
            .filter(|last| last.reason == failure.reason);
        let last = repeated.and_then(|last| Some(record.retry_at?.since(failed_at(last))));
        (2 * last.unwrap_or_default()).clamp(TRANSIENT_DELAY_MIN, TRANSIENT_DELAY_MAX)
    } else {
        let step = (record.attempts as usize).min(BACK_OFF_MINUTES.len() - 1);
        (record.order, record.attempts) = (None, record.attempts.saturating_add(1));
        Duration::from_secs(60 * BACK_OFF_MINUTES[step])
    };
    record.retry_at = Some(now.after(delay.max(failure.retry_after.min(RETRY_AFTER_MAX))));
    record.failed_directory = directory.into();
    record.failure = Some(CertificateFailure {
        reason: failure.reason,
        message: failure.message.clone(),
        at: Some(timestamp(now)),
    });
}

/// Moves the renewal into the window that the CA suggests (RFC 9773), but leaves a tenth of the lifetime for retries.
pub fn follow_window(issued: &mut Issued, start: Time, end: Time) {
    if start < end {
        // The signature spreads certificates over the window, and gives every leader the same result.
        let share = issued.pem.chain.bytes().map(u32::from).sum::<u32>() % 256;
        let latest = issued
            .not_after
            .before(issued.not_after.since(issued.not_before) / 10);
        issued.renew_at = start.after(end.since(start) / 256 * share).min(latest);
    }
}

/// The order to continue. One that is stuck at the CA is abandoned after a day.
pub fn open_order<'a>(record: &'a Certificate, directory: &str, now: Time) -> Option<&'a Order> {
    (record.order.as_ref()).filter(|order| order.directory == directory && now.since(order.started_at) < DAY)
}

/// When the host needs a new certificate from `directory`.
pub(super) fn due(record: &Certificate, directory: &str, now: Time) -> Time {
    // What a leader with a fast clock has dated must not delay the next one.
    let horizon = now.after(CLOCK_SKEW_MAX);
    let renewal = (record.issued.as_ref())
        .filter(|issued| issued.directory == directory && open_order(record, directory, now).is_none())
        .filter(|issued| !directory.is_empty() || issued.not_before <= horizon)
        .map(|issued| issued.renew_at);
    let failure = last_failure(record, directory).filter(|failure| failed_at(failure) <= horizon);
    renewal.max(failure.and(record.retry_at)).unwrap_or_default()
}

pub(super) fn last_failure<'a>(record: &'a Certificate, directory: &str) -> Option<&'a CertificateFailure> {
    record
        .failure
        .as_ref()
        .filter(|_| record.failed_directory == directory)
}

pub(super) fn timestamp(time: Time) -> Timestamp {
    Timestamp::from_unix_nanos(time.0.into())
}

fn failed_at(failure: &CertificateFailure) -> Time {
    Time(failure.at.map_or(0, |at| at.unix_nanos() as i64))
}
