//! `ingress enable`.

use super::{routes, status};
use crate::commands::values::read_text;
use crate::leaf::{Leaf, Session};
use crate::parse::{given, list, many, number, on, one, switch, text};
use anyhow::{Context, Result, ensure};
use clap::{ArgMatches, Command};
use shoal_api_types::backup::Secret;
use shoal_api_types::ingress::{ACME_DIRECTORY_DEFAULT, EnableIngress, ExternalAccount, ProxyState};
use std::io::Read;
use std::time::{Duration, Instant};

const START_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// More than the daemon accepts, so that it refuses a truncated file.
const CA_BYTES_MAX: u64 = 128 << 10;

const HELP: &str = "\
Each node then serves every service that has the label shoal.http.host=NAME, with a certificate for that name.
Point the name's DNS record at one or more nodes, and open ports 80 and 443 to the internet.

Shoal accepts the CA's terms of service on your behalf when it orders the first certificate.
Those of Let's Encrypt, the default CA, are at https://letsencrypt.org/repository/.

Run the command again to change a setting; the others keep their values. A list replaces the stored one,
and an empty value, as in --node '', clears it.

Examples:
  shoal ingress enable --email you@example.com
  shoal service create --name web --label shoal.http.host=www.example.com nginx
  shoal ingress enable --constraint node.labels.edge==true --trusted-proxy 10.0.0.0/24";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["ingress", "enable"],
        also: &[],
        about: "Start the HTTPS proxy on the nodes, or change its settings",
        args,
        run: |s, m| Box::pin(run(s, m)),
    }
}

#[rustfmt::skip]
fn args(command: Command) -> Command {
    command.after_help(HELP).args([
        one("email", "address", "Contact address for the account at the CA"),
        one("acme-directory", "url", "ACME directory of the CA (default: Let's Encrypt)"),
        one("acme-ca", "file", "PEM file with the root that signed a private ACME server's own certificate"),
        one("acme-profile", "string", "Kind of certificate to order, such as Let's Encrypt's tlsserver (default: the CA's own)"),
        one("key-type", "string", "Curve of new certificates' ECDSA keys: p256 (default) or p384")
            .value_parser(["p256", "p384"])
            .hide_possible_values(true),
        one("eab-key-id", "string", "Key ID of the external account binding that some CAs require"),
        one("eab-key-file", "file", "File with that binding's HMAC key, or - for standard input"),
        many("node", "Run the proxy only on these nodes (default: all)"),
        many("constraint", "Run the proxy only on nodes that match, such as node.labels.edge==true"),
        many("trusted-proxy", "Address or subnet of a load balancer whose X-Forwarded-* and PROXY headers count"),
        one("http-port", "port", "Port for HTTP (default 80); public CAs always connect to 80"),
        one("https-port", "port", "Port for HTTPS (default 443)"),
        one("public-https-port", "port", "Port that a router forwards to --https-port, for redirects and URLs (default 0: none)"),
        one("access-log", "string", "Requests to log: off, errors (default) or all")
            .value_parser(["off", "errors", "all"])
            .hide_possible_values(true),
        switch("detach", "Do not wait for the proxies to start").short('d'),
    ])
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let request = request(m)?;
    let before = routes::fetch(s).await?;
    s.client.post_json("/shoal/ingress/enable", &request).await?;
    let started = Instant::now();
    let after = loop {
        let status = routes::fetch(s).await;
        let status = status.context("the ingress is enabled, but its state is unknown")?;
        let is_starting = status.nodes.iter().any(|node| node.state == ProxyState::Starting);
        if !is_starting || on(m, "detach") || started.elapsed() > START_TIMEOUT {
            break status;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    print!("{}", status::describe(&after));
    ensure!(
        request.public_https_port.unwrap_or(0) == 0 || after.settings.public_https_port != 0,
        "could not set --public-https-port: the managers are older than 0.5.0; upgrade them"
    );
    ensure!(
        (request.external_account).is_none_or(|given| given.key_id == after.settings.eab_key_id),
        "could not set --eab-key-id: the managers are older than 0.5.0; upgrade them"
    );
    let directory = after.settings.acme_directory.as_str();
    if !before.enabled || before.settings.acme_directory != directory {
        let terms = match directory {
            ACME_DIRECTORY_DEFAULT => "Let's Encrypt: https://letsencrypt.org/repository/".into(),
            other => format!("the CA: see termsOfService in {other}"),
        };
        println!("\nOrdering a certificate accepts the terms of service of {terms}");
    }
    let mut code = 0;
    for node in after.nodes.iter().filter(|node| node.state == ProxyState::Failed) {
        code = u8::from(!on(m, "detach"));
        eprintln!(
            "WARNING: the proxy of {} is not serving; the node keeps trying to start it",
            node.node
        );
    }
    Ok(code)
}

fn request(m: &ArgMatches) -> Result<EnableIngress> {
    let values =
        |name| given(m, name).then(|| list(m, name).into_iter().filter(|it| !it.is_empty()).collect());
    let directory = text(m, "acme-directory");
    // An unset shell variable must not send a private CA's orders to a public one.
    ensure!(
        directory != Some(""),
        "--acme-directory is empty: for Let's Encrypt, pass {ACME_DIRECTORY_DEFAULT}"
    );
    Ok(EnableIngress {
        email: text(m, "email").map(Into::into),
        acme_directory: directory.map(Into::into),
        acme_ca: text(m, "acme-ca").map(read_ca).transpose()?,
        acme_profile: text(m, "acme-profile").map(Into::into),
        key_type: serde_json::from_value(text(m, "key-type").into())?,
        external_account: external_account(m)?,
        constraints: values("constraint"),
        nodes: values("node"),
        trusted_proxies: values("trusted-proxy"),
        http_port: number(m, "http-port")?,
        https_port: number(m, "https-port")?,
        public_https_port: number(m, "public-https-port")?,
        access_log: serde_json::from_value(text(m, "access-log").into())?,
    })
}

/// The key has no option of its own, because other users can read a command line.
fn external_account(m: &ArgMatches) -> Result<Option<ExternalAccount>> {
    let (key_id, path) = match (text(m, "eab-key-id"), text(m, "eab-key-file")) {
        (None, None) => return Ok(None),
        (Some(""), None) => return Ok(Some(ExternalAccount::default())),
        (Some(key_id), Some(path)) => (key_id.into(), path),
        _ => anyhow::bail!("--eab-key-id and --eab-key-file belong together: pass both"),
    };
    let key = match path {
        "-" => read_text(std::io::stdin()),
        path => std::fs::File::open(path).and_then(read_text),
    };
    // The path is not repeated, since it may be the key itself.
    let key = Secret(key.context("could not read --eab-key-file, which takes a file's name or -")?);
    Ok(Some(ExternalAccount { key_id, key }))
}

fn read_ca(path: &str) -> Result<String> {
    let mut pem = String::new();
    if !path.is_empty() {
        pem = std::fs::File::open(path)
            .and_then(|file| read_text(file.take(CA_BYTES_MAX)))
            .with_context(|| format!("could not read --acme-ca {path}"))?;
        ensure!(
            !pem.is_empty(),
            "could not use --acme-ca {path}: the file is empty"
        );
    }
    Ok(pem)
}
