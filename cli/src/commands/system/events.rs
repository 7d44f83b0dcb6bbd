//! `events`.

use crate::commands::container::logs::moment;
use crate::commands::shared_args;
use crate::exit::Exit;
use crate::format::{Template, times, types};
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use anyhow::Result;
use clap::ArgMatches;
use futures_util::StreamExt;
use http::{HeaderMap, Method};
use serde_json::{Value as Json, json};
use shoal_api_client::{Body, query};
use shoal_api_types::Timestamp;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["system", "events"],
        also: &[&["events"]],
        about: "Print events as they happen",
        args: |c| {
            c.arg(
                many(
                    "filter",
                    "Show only entries that match this filter (KEY=VALUE, such as label=team=web)",
                )
                .short('f'),
            )
            .arg(one("format", "string", "Output format: 'json' or a Go template"))
            .arg(shared_args::since())
            .arg(shared_args::until())
        },
        run: |s, m| Box::pin(events(s, m)),
    }
}

async fn events(s: &Session, m: &ArgMatches) -> Result<u8> {
    let template = Template::of_flag(text(m, "format"))?;
    if let Some(template) = template.as_ref().filter(|_| is_docker()) {
        // The first event may be hours away. The JSON's own names are valid too.
        let sample = json!({"status": "", "id": "", "from": "", "scope": "", "time": 0, "timeNano": 0});
        template
            .check_fields(types::EVENT, &sample)
            .map_err(|error| Exit(64, format!("{error:#}")))?;
    }
    let client = s.client_for_output();
    let (since, until) = (moment(text(m, "since")), moment(text(m, "until")));
    let path = query(
        "/events",
        &[("since", &since), ("until", &until), ("filters", &filters(m)?)],
    );
    let mut lines = client
        .lines::<Json>(Method::GET, &path, Body::Empty, HeaderMap::new())
        .await?;
    while let Some(event) = lines.next().await {
        let mut event = event?;
        if let Some(template) = &template {
            if !is_docker() {
                event["ID"] = event["Actor"]["ID"].clone();
            }
            println!("{}", template.render(types::EVENT, &event)?);
            continue;
        }
        let layout = if is_docker() {
            "2006-01-02T15:04:05.000000000Z07:00"
        } else {
            times::RFC3339_NANO
        };
        let at = Timestamp::from_unix_nanos(event["timeNano"].as_i64().unwrap_or(0).into());
        let at = times::format_unix(at.seconds, at.nanoseconds, layout);
        let attributes: Vec<String> = event["Actor"]["Attributes"]
            .fields()
            .map(|(k, v)| format!("{k}={}", v.text()))
            .collect();
        let field = |v: &Json| v.text().to_owned();
        let attributes = if attributes.is_empty() {
            String::new()
        } else {
            format!(" ({})", attributes.join(", "))
        };
        println!(
            "{at} {} {} {}{attributes}",
            field(&event["Type"]),
            field(&event["Action"]),
            field(&event["Actor"]["ID"])
        );
    }
    Ok(0)
}
