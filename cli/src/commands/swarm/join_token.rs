//! `shoal swarm join-token`.

use super::spec;
use crate::format::duration_of;
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::Result;
use clap::{Arg, ArgMatches};
use http::Method;
use serde_json::{Value as Json, json};
use shoal_api_client::Body;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["swarm", "join-token"],
        also: &[],
        about: "Print, replace or create a join token",
        args: |c| {
            c.arg(switch("quiet", "Print the token only").short('q'))
                .arg(switch("rotate", "Replace the token; the old one stops working"))
                .arg(many(
                    "label",
                    "Make a token that gives each joining node this label (key=value)",
                ))
                .arg(one(
                    "ttl",
                    "duration",
                    "Make a token that expires after this time, such as 30m or 1h",
                ))
                .arg(
                    Arg::new("role")
                        .value_name("worker|manager")
                        .value_parser(["worker", "manager"])
                        .required(true),
                )
        },
        run: |s, m| Box::pin(join_token(s, m)),
    }
}

async fn join_token(s: &Session, m: &ArgMatches) -> Result<u8> {
    let role = required(m, "role")?;
    let labels = pairs(&list(m, "label"));
    let ttl = text(m, "ttl").map(duration_of).transpose()?;
    if on(m, "rotate") {
        let flag = match role {
            "manager" => "rotateManagerToken",
            _ => "rotateWorkerToken",
        };
        spec::send(s, &s.client.get("/swarm").await?, Some(flag)).await?;
        if !on(m, "quiet") {
            println!("Successfully rotated {role} join token.\n");
        }
    }
    let token: String = if labels.is_empty() && ttl.is_none() {
        of(&s.client.get("/swarm").await?, role).to_owned()
    } else {
        let body = Body::json(&json!({"Role": role, "Labels": labels, "TTL": ttl}))?;
        s.client.json(Method::POST, "/swarm/join-token", body).await?
    };
    match on(m, "quiet") {
        true => println!("{token}"),
        false => how_to_join(s, role, &token).await?,
    }
    Ok(0)
}

pub async fn how_to_join(s: &Session, role: &str, token: &str) -> Result<()> {
    let info: Json = s.client.get("/info").await?;
    let program = crate::stand_in::program();
    let remote = info["Swarm"]["RemoteManagers"][0]["Addr"].text();
    println!(
        "To add a {role} to this swarm, run the following command:\n\n    {program} swarm join --token {token} {remote}\n"
    );
    Ok(())
}

/// The token of `role` in an answer to `GET /swarm`.
pub fn of<'a>(swarm: &'a Json, role: &str) -> &'a str {
    let key = if role == "manager" { "Manager" } else { "Worker" };
    swarm["JoinTokens"][key].text()
}
