//! Downloads a file, with redirects and the environment's proxies.

use anyhow::{Context, Result, bail, ensure};
use shoal_api_outbound::{Body, Connection, Proxies, Request, Response, Tls, Uri};
use shoal_api_tls::Trust;
use std::io::Write;
use std::path::Path;
use std::time::Duration;
use tokio::time::timeout;

const REDIRECTS_MAX: usize = 10;
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const STALLED: &str = "the server stopped responding";

pub(crate) async fn download(url: &str, path: &Path, bytes_max: u64) -> Result<()> {
    let mut uri: Uri = url.parse()?;
    for _ in 0..REDIRECTS_MAX {
        let response = timeout(STALL_TIMEOUT, get(&uri)).await.context(STALLED)??;
        let status = response.status();
        if let Some(location) = response
            .headers()
            .get("location")
            .filter(|_| status.is_redirection())
        {
            uri = redirect(&uri, location.to_str()?)?;
            continue;
        }
        ensure!(status.is_success(), "the server responded with {status}");
        let (mut body, mut file, mut length) = (response.into_body(), std::fs::File::create(path)?, 0);
        while let Some(chunk) = timeout(STALL_TIMEOUT, body.chunk()).await.context(STALLED)?? {
            length += chunk.len() as u64;
            ensure!(length <= bytes_max, "it is larger than {bytes_max} bytes");
            file.write_all(&chunk)?;
        }
        return Ok(());
    }
    bail!("the server redirected {REDIRECTS_MAX} times")
}

async fn get(uri: &Uri) -> Result<Response<Body>> {
    let variable = |name: &str| {
        std::env::var(name)
            .or_else(|_| std::env::var(name.to_uppercase()))
            .unwrap_or_default()
    };
    let proxies = Proxies::new(
        &variable("http_proxy"),
        &variable("https_proxy"),
        &variable("no_proxy"),
    )?;
    let config = is_secure(uri)
        .then(|| shoal_api_tls::client(Trust::System, None))
        .transpose()?;
    let tls = config.map(|config| Tls {
        config: config.into(),
        name: None,
    });
    let request = Request::get(uri).header("user-agent", concat!("shoal/", env!("CARGO_PKG_VERSION")));
    let connection = Connection::open(uri, tls, proxies.of(uri)).await?;
    Ok(connection.send(request, "").await?)
}

fn is_secure(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

fn redirect(from: &Uri, location: &str) -> Result<Uri> {
    let (scheme, authority) = from
        .scheme()
        .zip(from.authority())
        .context("the URL has no host")?;
    let directory = from.path().rsplit_once('/').unwrap_or_default().0;
    let to = match location {
        _ if location.starts_with("http://") || location.starts_with("https://") => location.to_owned(),
        _ if location.starts_with("//") => format!("{scheme}:{location}"),
        _ if location.starts_with('/') => format!("{scheme}://{authority}{location}"),
        _ => format!("{scheme}://{authority}{directory}/{location}"),
    };
    let to = to.parse()?;
    ensure!(
        is_secure(&to) || !is_secure(from),
        "the server redirected from HTTPS to HTTP"
    );
    Ok(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_are_resolved_and_keep_tls() {
        let from = Uri::from_static("https://a.test/v1/file");
        for (location, to) in [
            ("https://b.test/x?y", "b.test/x?y"),
            ("//b.test/x", "b.test/x"),
            ("/x", "a.test/x"),
            ("x", "a.test/v1/x"),
        ] {
            assert_eq!(
                redirect(&from, location).unwrap().to_string(),
                format!("https://{to}")
            );
        }
        assert!(redirect(&from, "http://a.test/x").is_err());
    }
}
