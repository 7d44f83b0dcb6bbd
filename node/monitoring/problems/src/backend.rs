//! The API's calls.

use crate::post::Target;
use crate::{ProblemService, wall_time};
use async_trait::async_trait;
use shoal_api_backend::{Error, Problems, Result};
use shoal_api_types::Timestamp;
use shoal_api_types::problems::{AddWebhook, NodeReport, ProblemList, WebhookSummary, check_webhook_name};
use shoal_node_core_problems::message::default_format;
use shoal_node_core_problems::tracker::Changes;
use shoal_node_core_problems::unsaved::Unsaved;
use shoal_node_membership::new_webhook_id;
use shoal_raft_objects::{Time, Webhook};

const WEBHOOKS_MAX: usize = 16;

#[async_trait]
impl Problems for ProblemService {
    async fn list(&self) -> ProblemList {
        match self.leaders_list().await {
            Some(list) => list,
            None => self.collect().await,
        }
    }

    async fn compute(&self) -> ProblemList {
        self.collect().await
    }

    async fn node_report(&self) -> Result<NodeReport> {
        self.own_report().await
    }

    async fn webhooks(&self) -> Result<Vec<WebhookSummary>> {
        let mut all: Vec<_> = self
            .swarm
            .stored::<Webhook>()
            .await?
            .iter()
            .map(summary)
            .collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    }

    async fn add_webhook(&self, request: AddWebhook) -> Result<WebhookSummary> {
        let AddWebhook { name, url, format } = request;
        check_webhook_name(&name).map_err(Error::invalid)?;
        let refuse = |why: &str| Error::invalid(format!("could not add webhook {name}: {why}"));
        let target = Target::parse(&url).map_err(refuse)?;
        let mut webhook = Webhook {
            id: new_webhook_id(),
            name: name.clone(),
            format: format.unwrap_or_else(|| default_format(target.host())),
            url,
            ..Webhook::default()
        };
        webhook.meta.created_at = wall_time();
        let add = |all: &mut Vec<Webhook>| {
            if position(all, &name).is_ok() {
                return Err(Error::conflict(format!(
                    "webhook {name} already exists: to replace it, run \"shoal notify rm {name}\" first"
                )));
            }
            if all.len() >= WEBHOOKS_MAX {
                return Err(refuse(&format!("the limit is {WEBHOOKS_MAX} webhooks")));
            }
            all.push(webhook.clone());
            Ok(())
        };
        self.swarm.change(&add).await?;
        Ok(summary(&webhook))
    }

    async fn test_webhook(&self, name: &str) -> Result<()> {
        let all = self.swarm.stored::<Webhook>().await?;
        let webhook = &all[position(&all, name)?];
        let posted = self.post(webhook, &Changes::default()).await;
        posted.map_err(|failure| {
            Error::unavailable(format!("could not send to webhook {name}: {}", failure.reason))
        })?;
        let mut outcome = Unsaved::default();
        outcome.record_success(Changes::default(), wall_time());
        let saved = self.save(&webhook.id, &outcome).await;
        saved.map_err(|error| error.context("the test message was sent, but its time could not be saved"))
    }

    async fn remove_webhook(&self, name: &str) -> Result<()> {
        let remove = |all: &mut Vec<Webhook>| position(all, name).map(|index| drop(all.remove(index)));
        self.swarm.change(&remove).await
    }
}

fn position(all: &[Webhook], name: &str) -> Result<usize> {
    check_webhook_name(name).map_err(Error::invalid)?;
    let found = all
        .iter()
        .position(|webhook| webhook.name.eq_ignore_ascii_case(name));
    found.ok_or_else(|| Error::not_found(format!("webhook {name} not found")))
}

fn summary(webhook: &Webhook) -> WebhookSummary {
    let timestamp = |time: Time| Timestamp::from_unix_nanos(time.0.into());
    WebhookSummary {
        name: webhook.name.clone(),
        format: webhook.format,
        created_at: timestamp(webhook.meta.created_at),
        last_sent_at: webhook.delivery.last_sent.map(timestamp),
        open: webhook.open.len(),
        error: webhook.delivery.error.clone(),
    }
}
