//! `version`.

use crate::format::{Template, align, times, types};
use crate::json::JsonExt;
use crate::leaf::Session;
use crate::parse::text;
use crate::stand_in::is_docker;
use anyhow::Result;
use clap::ArgMatches;
use serde_json::{Value as Json, json};

pub async fn print(s: &Session, m: &ArgMatches) -> Result<u8> {
    let template = Template::of_flag(text(m, "format"))?;
    let mut client = s.client.clone();
    let mut server: Result<Json> = async {
        if crate::settings::env("DOCKER_API_VERSION").is_none() {
            client.negotiate().await?;
        }
        Ok(client.get("/version").await?)
    }
    .await;
    if is_docker()
        && let Ok(server) = &mut server
        && let Some(built) = server.pointer_mut("/Components/0/Details/BuildTime")
        && let Some(at) = times::parse(built.text())
    {
        *built = times::format(at, "Mon Jan _2 15:04:05 2006").into();
    }
    let mut both = json!({"Client": describe_client(s), "Server": server.as_ref().ok()});
    both["Client"]["ApiVersion"] = json!(client.version());
    match template.map(|template| template.render(types::VERSION, &both)) {
        None => print!("{}", align(20, 1, &summary(&both["Client"], &both["Server"]))),
        Some(Ok(line)) if is_docker() => print!("{}", align(20, 1, &[line])),
        Some(Ok(line)) => println!("{line}"),
        Some(Err(error)) => {
            if is_docker() {
                println!();
            }
            // An unreachable daemon is the likelier cause.
            return server.and(Err(error));
        }
    }
    server.map(|_| 0)
}

pub fn describe_client(s: &Session) -> Json {
    json!({
        "Platform": {"Name": "Shoal"},
        "Version": env!("CARGO_PKG_VERSION"),
        "DefaultAPIVersion": shoal_api_types::API_VERSION,
        "Os": std::env::consts::OS.replace("macos", "darwin"),
        "Arch": std::env::consts::ARCH.replace("x86_64", "amd64").replace("aarch64", "arm64"),
        "Context": s.context,
    })
}

fn summary(client: &Json, server: &Json) -> Vec<String> {
    let mut lines = vec![
        "Client: Shoal".to_owned(),
        format!(" Version:\t{}", client["Version"].text()),
        format!(" API version:\t{}", client["ApiVersion"].text()),
        format!(" OS/Arch:\t{}/{}", client["Os"].text(), client["Arch"].text()),
        format!(" Context:\t{}", client["Context"].text()),
    ];
    if server.is_null() {
        return lines;
    }
    let engine = &server["Components"][0]["Details"];
    let field = |key: &str| engine[key].as_str().unwrap_or(server[key].text());
    lines.extend([
        format!(
            "\nServer: {}\n Engine:",
            server["Platform"]["Name"].as_str().unwrap_or("Shoal")
        ),
        format!("  Version:\t{}", field("Version")),
        format!(
            "  API version:\t{} (minimum version {})",
            field("ApiVersion"),
            field("MinAPIVersion")
        ),
    ]);
    lines.extend(is_docker().then(|| format!("  Go version:\t{}", field("GoVersion"))));
    lines.extend([
        format!("  Git commit:\t{}", field("GitCommit")),
        format!("  Built:\t{}", field("BuildTime")),
        format!("  OS/Arch:\t{}/{}", field("Os"), field("Arch")),
    ]);
    if is_docker() {
        lines.push(format!("  Experimental:\t{}", field("Experimental")));
        for component in server["Components"].items().skip(1) {
            lines.push(format!(
                " {}:\n  Version:\t{}",
                component["Name"].text(),
                component["Version"].text()
            ));
            lines.extend(
                component["Details"]
                    .fields()
                    .map(|(key, value)| format!("  {key}:\t{}", value.text())),
            );
        }
    }
    lines
}
