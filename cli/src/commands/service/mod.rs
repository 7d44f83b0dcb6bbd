//! `shoal service …`.

mod converge;
pub(super) mod explain;
mod image_origin;
pub mod lists;
mod logs;
pub mod ls;
pub mod moving;
pub mod options;
mod promote;
mod rebalance;
pub mod references;
mod run_options;
mod runs;
pub mod standby;
pub mod stopping;
mod summary;
pub mod tasks;
mod write;

use crate::commands::container::inspect;
use crate::format::Listing;
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use http::Method;
use serde_json::Value as Json;
use shoal_api_types::labels::has_http_routes;
use shoal_api_types::swarm::Service;
use shoal_node_core_compose::removal;

pub fn leaves() -> Vec<Leaf> {
    let mut all = write::leaves();
    all.extend(runs::leaves());
    all.extend(stopping::leaves());
    all.extend([
        rebalance::leaf(),
        moving::leaf(),
        promote::leaf(),
        standby::leaf(),
        ls::leaf(),
        explain::leaf(),
        Leaf {
            path: &["service", "inspect"],
            also: &[],
            about: "Print the specification of services as JSON",
            args: |c| inspect::args(c).arg(switch("pretty", "Print a summary instead of JSON")),
            run: |s, m| Box::pin(summary::print(s, m)),
        },
        Leaf {
            path: &["service", "ps"],
            also: &[],
            about: "Show where the tasks of services run, and their state",
            args: |c| {
                names(Listing::args(c), "SERVICE").arg(switch("no-resolve", "Print IDs instead of names"))
            },
            run: |s, m| Box::pin(ps(s, m)),
        },
        Leaf {
            path: &["service", "rm"],
            also: &[&["service", "remove"]],
            about: "Delete services and stop their tasks",
            args: |c| names(c, "SERVICE"),
            run: |s, m| Box::pin(remove(s, m)),
        },
        logs::leaf(),
    ]);
    all
}

/// Docker's API has no warnings for a removal, so they are found here.
async fn remove(s: &Session, m: &clap::ArgMatches) -> anyhow::Result<u8> {
    let mut routed = Vec::new();
    for name in list(m, "names") {
        let found: Option<Service> = s.client.get(&format!("/services/{}", segment(&name)?)).await.ok();
        routed.extend(found.filter(|service| has_http_routes(&service.spec.labels)));
    }
    let status = each_path(s, m, Method::DELETE, |id| format!("/services/{id}")).await?;
    if !routed.is_empty() {
        let remaining: Vec<Service> = s.client.get("/services").await.unwrap_or_default();
        routed.retain(|old| remaining.iter().all(|other| other.id != old.id));
        let specs = Vec::from_iter(remaining.iter().map(|service| &service.spec));
        for finding in removal::opened(&Vec::from_iter(&routed), &specs) {
            eprintln!("warning: {finding}");
        }
    }
    Ok(status)
}

/// A missing service fails the command, after the tasks of the others are listed.
async fn ps(s: &Session, m: &clap::ArgMatches) -> anyhow::Result<u8> {
    let (mut wanted, mut code) = (Vec::new(), 0);
    for name in list(m, "names") {
        match s
            .client
            .get::<Json>(&format!("/services/{}", segment(&name)?))
            .await
        {
            Ok(service) => wanted.push(format!("service={}", service["ID"].text())),
            Err(error) => {
                eprintln!("{error}");
                code = 1;
            }
        }
    }
    if wanted.is_empty() {
        return Ok(code);
    }
    for filter in list(m, "filter") {
        wanted.push(match filter.strip_prefix("node=") {
            Some(node) => format!("node={}", super::node::api::resolve_self(s, node).await?),
            None => filter.clone(),
        });
    }
    Ok(code | tasks::print(s, m, &wanted).await?)
}
