//! Which registries are trusted how.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use http::Uri;
use ipnet::IpNet;
use tokio::time::timeout;

use super::Proxies;

/// For a name's address: to know it is not worth more.
const LOOKUP_MAX: Duration = Duration::from_secs(5);

/// The daemon's settings about registries (`insecure-registries`, `max-concurrent-downloads`,
/// `max-concurrent-uploads`, `max-download-attempts`).
#[derive(Debug, Clone)]
pub struct RegistryConfig {
    /// `host[:port]`, as it stands in images' names, or networks (`10.0.0.0/8`) where certificates are not checked and plain
    /// HTTP will do, for addresses and for names that lead there. Loopback always is one.
    pub insecure: Vec<String>,
    /// `https://host[/path]`, asked before the Hub and without anybody's credentials.
    pub mirrors: Vec<String>,
    /// Folders with one below them for each registry: whom it is trusted by, and who we are to it (`certs.d`).
    pub certificates: Vec<PathBuf>,
    pub proxies: Proxies,
    /// Layers downloaded at a time, over all pulls.
    pub downloads_max: usize,
    /// Blobs uploaded at a time, over all pushes.
    pub uploads_max: usize,
    /// Tries for one layer before the pull or push fails.
    pub attempts_max: u32,
    /// Wait before the second try; grows with each.
    pub retry_delay: Duration,
    /// Without an answer or a byte for this long, a try has failed.
    pub idle_timeout: Duration,
    /// The User-Agent of the API client that the requests are made for. Registries count and filter by it.
    pub upstream_client: Option<String>,
}

impl Default for RegistryConfig {
    fn default() -> RegistryConfig {
        RegistryConfig {
            insecure: Vec::new(),
            mirrors: Vec::new(),
            certificates: Vec::new(),
            proxies: Proxies::default(),
            downloads_max: 3,
            uploads_max: 5,
            attempts_max: 5,
            retry_delay: Duration::from_secs(1),
            idle_timeout: Duration::from_secs(60),
            upstream_client: None,
        }
    }
}

impl RegistryConfig {
    /// Whether plain HTTP and unknown certificates are accepted for this `host[:port]`. Looks a name up.
    pub async fn is_insecure(&self, domain: &str) -> bool {
        let host = host(domain);
        let addresses = match host.parse() {
            Ok(address) => vec![address],
            // Docker Hub never is, and who is asked through a proxy is not near.
            Err(_) if domain.ends_with("docker.io") || self.goes_through_proxy(domain) => Vec::new(),
            Err(_) => {
                let found = timeout(LOOKUP_MAX, tokio::net::lookup_host((host, 0))).await;
                let found = found.ok().and_then(|found| found.ok());
                found.into_iter().flatten().map(|found| found.ip()).collect()
            }
        };
        self.allows(domain, &addresses)
    }

    fn goes_through_proxy(&self, domain: &str) -> bool {
        let uri: Option<Uri> = format!("https://{domain}/").parse().ok();
        uri.is_some_and(|uri| self.proxies.of(&uri).is_some())
    }

    /// The same for a name that leads to these addresses.
    fn allows(&self, domain: &str, addresses: &[IpAddr]) -> bool {
        let near = |address: &IpAddr| address.to_canonical().is_loopback();
        host(domain) == "localhost"
            || addresses.iter().any(near)
            || self.insecure.iter().any(|entry| match entry.parse::<IpNet>() {
                Ok(net) => addresses.iter().any(|address| net.contains(address)),
                Err(_) => bare(entry).eq_ignore_ascii_case(domain),
            })
    }
}

/// Without the port, and without the brackets of an address.
fn host(domain: &str) -> &str {
    let host = match domain.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|b| b.is_ascii_digit()) => host,
        _ => domain,
    };
    host.trim_start_matches('[').trim_end_matches(']')
}

/// An entry of the list without the scheme that some write before it.
fn bare(entry: &str) -> &str {
    let entry = entry.split_once("://").map_or(entry, |(_, rest)| rest);
    entry.trim_end_matches('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_and_what_is_listed() {
        let list = [
            "registry.lan:5000",
            "10.1.0.0/16",
            "other.lan",
            "http://third.lan:80",
        ];
        let config = RegistryConfig {
            insecure: list.map(String::from).to_vec(),
            ..RegistryConfig::default()
        };
        let allows = |domain: &str, leads_to: &str| {
            let own = host(domain).parse().or(leads_to.parse()).ok();
            config.allows(domain, own.as_slice())
        };
        for (yes, leads_to) in [
            ("localhost", ""),
            ("localhost:5000", ""),
            ("127.0.0.1:5000", ""),
            ("127.9.9.9", ""),
            ("[::1]:5000", ""),
            ("registry.lan:5000", ""),
            ("10.1.2.3:443", ""),
            ("other.lan", ""),
            ("third.lan:80", ""),
            ("near.lan:5000", "10.1.0.5"),
            ("here.lan:5000", "127.0.1.1"),
        ] {
            assert!(allows(yes, leads_to), "{yes}");
        }
        for (no, leads_to) in [
            ("docker.io", ""),
            ("registry.lan", ""),
            // One port of a host is not another.
            ("other.lan:1", "9.9.9.9"),
            ("10.2.0.1", ""),
            ("localhost.evil.com", "9.9.9.9"),
            ("127.0.0.1.evil.com", "9.9.9.9"),
        ] {
            assert!(!allows(no, leads_to), "{no}");
        }
    }
}
