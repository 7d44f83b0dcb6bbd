//! One host's ACME order. The CA's status of the order selects the next step, so it can be interrupted at any point.

use crate::account::Acme;
use crate::error::{Error, Result, parts};
use crate::{dns, key, renewal_info};
use instant_acme::{
    Account, ChallengeStatus, ChallengeType, Identifier, NewOrder, Order, OrderStatus, RetryPolicy,
};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use shoal_api_types::backup::Secret;
use shoal_api_types::ingress::FailureReason;
use shoal_node_core_ingress::certificates::{self, Bundle, Failure};
use shoal_raft_objects::{Kind, certificate};
use std::time::Duration;

/// Longer than a dead node takes to be marked down by default.
const PROXY_TIMEOUT: Duration = Duration::from_secs(45);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);
const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(90));

/// Stores a certificate or a failure. An error means that neither was stored.
pub(crate) async fn run(acme: &Acme, host: &str) -> Result<()> {
    // Before the CA looks, so that any later change of DNS counts as one.
    let name = host.to_owned();
    let lookup = shoal_node_spawn::spawn(tokio::time::timeout(LOOKUP_TIMEOUT, async move {
        dns::resolve(&name).await
    }));
    let result = obtain(acme, host).await.map_err(|error| error.failure());
    let addresses = match &result {
        Err(failure) if !failure.is_transient => {
            Some(lookup.await.ok().and_then(|found| found.ok()).unwrap_or_default())
        }
        _ => None,
    };
    match &result {
        Ok(bundle) => tracing::info!(host, issuer = bundle.issuer, "obtained a certificate"),
        Err(failure) => tracing::warn!(host, error = failure.message, "could not obtain a certificate"),
    }
    let (directory, now) = (&acme.settings.acme_directory, acme.store.now());
    let stored = acme.store.change_record(host, |record| match &result {
        Ok(bundle) => certificates::install(record, bundle, directory, now),
        Err(failure) => {
            certificates::fail(record, failure, directory, now);
            if let Some(addresses) = &addresses {
                certificates::dns::count_failure(record, addresses.clone(), now);
            }
        }
    });
    stored.await
}

async fn obtain(acme: &Acme, host: &str) -> Result<Bundle> {
    let account = acme.account().await?;
    let opened = open(acme, &account, host).await;
    if opened.as_ref().is_err_and(Error::is_unknown_account) {
        acme.forget(&account).await?;
    }
    let (mut order, key) = opened?;
    if order.state().status == OrderStatus::Pending
        && let Err(error) = validate(acme, &mut order, host).await
    {
        check_advanced(&mut order, OrderStatus::Pending, error).await?;
    }
    if order.state().status == OrderStatus::Ready
        && let Err(error) = order.finalize_csr(&signing_request(host, &key)?).await
    {
        check_advanced(&mut order, OrderStatus::Ready, error.into()).await?;
    }
    let chain = order.poll_certificate(&POLLING).await;
    if order.state().status == OrderStatus::Invalid {
        return Err(Error::Explained(explain(acme, order, host).await));
    }
    let bundle = Bundle::parse((key.0 + &chain?).as_bytes()).map_err(Error::invalid_response)?;
    bundle.check_name(host).map_err(Error::invalid_response)?;
    Ok(bundle)
}

/// Continues the stored order, or places and stores a new one. Also returns the future certificate's key.
async fn open(acme: &Acme, account: &Account, host: &str) -> Result<(Order, Secret)> {
    let (directory, now) = (&acme.settings.acme_directory, acme.store.now());
    let record = acme
        .store
        .state()
        .certificate(&host.into())
        .cloned()
        .unwrap_or_default();
    if let Some(stored) = certificates::open_order(&record, directory, now) {
        match account.order(stored.url.clone()).await.map_err(Error::Acme) {
            // It has expired, or belongs to an earlier account.
            Err(error) if is_refusal(&error) => {}
            found => return Ok((found?, stored.key.clone())),
        }
    }
    let order = place(
        account,
        host,
        &acme.settings.acme_profile,
        record.issued_by(directory),
    )
    .await?;
    let stored = certificate::Order {
        directory: directory.clone(),
        url: order.url().into(),
        key: Secret(key::generate(acme.settings.key_type)?.serialize_pem()),
        started_at: now,
        challenges: Vec::new(),
    };
    acme.store
        .change_record(host, |record| record.order = Some(stored.clone()))
        .await?;
    Ok((order, stored.key))
}

/// A renewal that names its predecessor is exempt from rate limits. Not every CA accepts that, and none twice.
async fn place(
    account: &Account,
    host: &str,
    profile: &str,
    old: Option<&certificate::Issued>,
) -> Result<Order> {
    let names = [Identifier::Dns(host.into())];
    check_profile(account, profile)?;
    let order = || match profile {
        "" => NewOrder::new(&names),
        _ => NewOrder::new(&names).profile(profile),
    };
    if let Some(old) = old.and_then(renewal_info::identifier) {
        match account
            .new_order(&order().replaces(old))
            .await
            .map_err(Error::Acme)
        {
            Err(error) if is_refusal(&error) => {}
            placed => return placed,
        }
    }
    Ok(account.new_order(&order()).await?)
}

/// A CA without profiles would ignore the request for one.
fn check_profile(account: &Account, profile: &str) -> Result<()> {
    let mut offered = Vec::from_iter(account.profiles().map(|profile| profile.name));
    if profile.is_empty() || offered.contains(&profile) {
        return Ok(());
    }
    offered.sort_unstable();
    let others = match offered.is_empty() {
        true => String::new(),
        false => format!(", or to one of {offered:?}"),
    };
    Err(Error::Explained(Failure::new(
        FailureReason::Other,
        format!("the CA has no profile {profile:?}: set --acme-profile to '' for its default{others}"),
    )))
}

async fn validate(acme: &Acme, order: &mut Order, host: &str) -> Result<()> {
    let missing = || Error::invalid_response("it offers no HTTP-01 challenge");
    let mut authorizations = order.authorizations();
    let mut authorization = authorizations.next().await.ok_or_else(missing)??;
    let mut challenge = authorization
        .challenge(ChallengeType::Http01)
        .ok_or_else(missing)?;
    let stored = certificate::Challenge {
        token: challenge.token.clone(),
        key_authorization: challenge.key_authorization().as_str().into(),
    };
    let published = acme.store.change_record(host, |record| {
        if let Some(order) = &mut record.order {
            order.challenges = vec![stored.clone()];
        }
    });
    published.await?;
    if challenge.status == ChallengeStatus::Pending {
        let check = |state| certificates::check_served(&state, &stored.token);
        let served = acme
            .store
            .wait_for(&[Kind::Proxy, Kind::Node], |state| check(state).ok());
        if tokio::time::timeout(PROXY_TIMEOUT, served).await.is_err() {
            check(acme.store.state()).map_err(Error::Explained)?;
        }
        challenge.set_ready().await?;
    }
    order.poll_ready(&POLLING).await?;
    Ok(())
}

/// A step's error does not count if the order has advanced, for example by the last request of the previous leader.
async fn check_advanced(order: &mut Order, before: OrderStatus, error: Error) -> Result<()> {
    if order.state().status != before || is_refusal(&error) && order.refresh().await?.status != before {
        return Ok(());
    }
    Err(error)
}

/// Waiting would not help the same request.
fn is_refusal(error: &Error) -> bool {
    let failure = error.failure();
    !failure.is_transient && failure.reason != FailureReason::RateLimited
}

fn signing_request(host: &str, key: &Secret) -> Result<Vec<u8>> {
    let mut params = CertificateParams::new([host.to_owned()])?;
    params.distinguished_name = DistinguishedName::new();
    Ok(params
        .serialize_request(&KeyPair::from_pem(&key.0)?)?
        .der()
        .to_vec())
}

/// Finds out why an order is invalid. Let's Encrypt gives the reason only in the challenge.
async fn explain(acme: &Acme, mut order: Order, host: &str) -> Failure {
    let mut problem = order.state().error.clone();
    if let Some(Ok(mut authorization)) = order.authorizations().next().await
        && let Ok(current) = authorization.refresh().await
    {
        problem = current
            .challenges
            .iter()
            .find_map(|challenge| challenge.error.clone())
            .or(problem);
    }
    let (kind, detail) = problem.as_ref().map(parts).unwrap_or_default();
    Failure::of_validation(&acme.store.state(), host, kind, detail)
}
