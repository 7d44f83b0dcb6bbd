//! The state of a host's certificate, for users.

use super::pem::Bundle;
use super::record::{DAY, due, last_failure, timestamp};
use shoal_api_types::ingress::{CertificateFailure, CertificateState, CertificateStatus, FailureReason};
use shoal_raft_objects::labels::HttpTls;
use shoal_raft_objects::{Certificate, Time};
use shoal_raft_store::State;
use std::time::Duration;

/// A certificate is expiring in the last quarter of its lifetime, but no longer than this.
const WARNING_MAX: Duration = DAY.saturating_mul(21);
const PAUSED: &str = "this cluster was restored from a backup and orders no certificates: run `shoal ingress resume` if it replaces the original";

/// `None` for a host without TLS.
pub fn status(state: &State, host: &str, tls: &HttpTls, now: Time) -> Option<CertificateStatus> {
    let ingress = state.ingress()?;
    let empty = Certificate::default();
    let record = state.certificate(&host.into()).map_or(&empty, |record| &**record);
    Some(match tls {
        HttpTls::Off => return None,
        HttpTls::Secret(name) => of_secret(state, host, name, now),
        HttpTls::Internal => of_record(record, "", false, now),
        HttpTls::Acme => of_record(record, &ingress.settings.acme_directory, ingress.paused, now),
    })
}

fn of_record(record: &Certificate, directory: &str, paused: bool, now: Time) -> CertificateStatus {
    let mut status = CertificateStatus::default();
    if let Some(issued) = &record.issued {
        status = of_period(&issued.issuer, issued.not_before, issued.not_after, now);
        // The CA may have suggested a late renewal.
        if status.state == CertificateState::Expiring && now < issued.renew_at {
            status.state = CertificateState::Valid;
        }
    }
    let due = due(record, directory, now);
    status.next_attempt = (due > now && !paused).then(|| timestamp(due));
    status.failure = match paused && due <= now {
        true => Some(failure(FailureReason::Paused, PAUSED.into())),
        false => last_failure(record, directory).cloned(),
    };
    if record.issued.is_none() && status.failure.is_some() {
        status.state = CertificateState::Failed;
    }
    status
}

fn of_secret(state: &State, host: &str, name: &str, now: Time) -> CertificateStatus {
    let invalid = |why| {
        failure(
            FailureReason::InvalidSecret,
            format!("could not use secret {name}: {why}"),
        )
    };
    let secret = state
        .secrets()
        .named(name)
        .next()
        .ok_or_else(|| "it does not exist".to_owned());
    let bundle = secret.and_then(|secret| Bundle::parse(&secret.spec.data));
    match bundle.and_then(|bundle| bundle.check_name(host).map(|()| bundle)) {
        Ok(bundle) => CertificateStatus {
            failure: bundle.check_time(now).err().map(invalid),
            ..of_period(&bundle.issuer, bundle.not_before, bundle.not_after, now)
        },
        Err(why) => CertificateStatus {
            state: CertificateState::Failed,
            failure: Some(invalid(why)),
            ..CertificateStatus::default()
        },
    }
}

fn of_period(issuer: &str, not_before: Time, not_after: Time, now: Time) -> CertificateStatus {
    CertificateStatus {
        state: match not_after.since(now) {
            Duration::ZERO => CertificateState::Expired,
            left if left < WARNING_MAX.min(not_after.since(not_before) / 4) => CertificateState::Expiring,
            _ => CertificateState::Valid,
        },
        issuer: issuer.into(),
        not_before: Some(timestamp(not_before)),
        not_after: Some(timestamp(not_after)),
        ..CertificateStatus::default()
    }
}

fn failure(reason: FailureReason, message: String) -> CertificateFailure {
    CertificateFailure {
        reason,
        message,
        at: None,
    }
}
