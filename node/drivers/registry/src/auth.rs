//! Who we are towards a registry. Credentials are bound: to the registry that they were given for, and to the
//! token server that this registry itself names over the same or a safer transport. A redirect never gets them.

use shoal_api_types::go::percent_encode;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::{Method, Request, Uri, header};
use parking_lot::Mutex;
use serde::Deserialize;
use shoal_api_types::auth::AuthConfig;
use shoal_node_core_image::{Error, Result};

use super::body;
use super::challenge::{self, Challenge};
use super::http::{Http, Outgoing, full};
use super::refusal::{Purpose, Refusal};

/// A token server's answer.
const TOKEN_MAX: u64 = 1 << 20;

#[derive(Debug, Default)]
enum Credentials {
    #[default]
    None,
    Password(String, String),
    /// Exchanged for a token, as a password is.
    Identity(String),
    /// Sent as it is.
    Registry(String),
}

#[derive(Debug)]
pub(crate) struct Authorizer {
    credentials: Credentials,
    /// How a refusal is told.
    purpose: Purpose,
    /// `repository:library/busybox:pull`.
    scope: String,
    /// The `Authorization` header in use.
    header: Mutex<Option<String>>,
    /// A token server is asked for a lasting token too, which is kept here.
    identity: Option<Mutex<String>>,
}

#[derive(Debug, Deserialize)]
struct Token {
    #[serde(default)]
    token: String,
    #[serde(default)]
    access_token: String,
    #[serde(default)]
    refresh_token: String,
}

impl Authorizer {
    /// `auth` is ignored if it says that it is for another registry than `domain`.
    pub fn new(domain: &str, scope: String, auth: Option<AuthConfig>, purpose: Purpose) -> Authorizer {
        let credentials = auth
            .filter(|auth| is_for(&auth.serveraddress, domain))
            .map(credentials);
        let credentials = credentials.unwrap_or_default();
        let header = match &credentials {
            Credentials::Registry(token) => Some(format!("Bearer {token}")),
            _ => None,
        };
        Authorizer {
            credentials,
            purpose,
            scope,
            header: Mutex::new(header),
            identity: None,
        }
    }

    /// For the registry as a whole, without a repository.
    pub fn for_login(auth: AuthConfig) -> Authorizer {
        let identity = auth.identitytoken.clone();
        Authorizer {
            credentials: credentials(auth),
            purpose: Purpose::Login,
            scope: String::new(),
            header: Mutex::default(),
            identity: Some(Mutex::new(identity)),
        }
    }

    /// For a server that the registry sends us to, which asks for a token of its own: as nobody.
    pub fn guest(&self) -> Authorizer {
        Authorizer {
            credentials: Credentials::None,
            purpose: self.purpose.clone(),
            scope: self.scope.clone(),
            header: Mutex::default(),
            identity: None,
        }
    }

    /// The lasting token that a login was given or came with.
    pub fn identity(&self) -> String {
        self.identity
            .as_ref()
            .map(|token| token.lock().clone())
            .unwrap_or_default()
    }

    pub fn header(&self) -> Option<String> {
        self.header.lock().clone()
    }

    /// Answers a 401 of the registry at `from`; false if there is nothing (more) to offer.
    pub async fn answer(
        &self,
        http: &Http,
        from: &Uri,
        challenges: &[String],
        idle: Duration,
    ) -> Result<bool> {
        let parsed: Vec<_> = challenges
            .iter()
            .filter_map(|text| challenge::parse(text))
            .collect();
        let tried = self.header();
        if let Some(bearer) = parsed.iter().find(|challenge| !challenge.basic) {
            let token = self.token(http, from, bearer, idle).await?;
            let header = format!("Bearer {token}");
            let new = tried.as_ref() != Some(&header);
            *self.header.lock() = Some(header);
            return Ok(new);
        }
        if !parsed.iter().any(|challenge| challenge.basic) {
            return Ok(false);
        }
        let Credentials::Password(user, password) = &self.credentials else {
            let text = match self.purpose {
                // Here Docker does not say what it asked.
                Purpose::Push => "no basic auth credentials".to_owned(),
                _ => format!("Get \"{from}\": no basic auth credentials"),
            };
            // Not "unauthorized": that makes clients ask for credentials in the middle of a script.
            return Err(Error::Refused(text));
        };
        let header = basic(user, password);
        let new = tried.as_ref() != Some(&header);
        *self.header.lock() = Some(header);
        Ok(new)
    }

    async fn token(&self, http: &Http, from: &Uri, challenge: &Challenge, idle: Duration) -> Result<String> {
        let realm: Uri = challenge
            .realm
            .parse()
            .map_err(|_| Error::Unreachable(format!("invalid token server {:?}", challenge.realm)))?;
        let known = !matches!(self.credentials, Credentials::None);
        let safe = !known || realm.scheme_str() == Some("https") || from.scheme_str() == Some("http");
        if !safe || !matches!(realm.scheme_str(), Some("https" | "http")) {
            return Err(Error::Refused(format!(
                "the registry at {from} names a token server without TLS: {realm}"
            )));
        }
        // Asked whether it is one, a registry may name any scope: GHCR's is a placeholder that nobody gets a token for.
        let asked = match from.path().ends_with("/v2/") {
            true => "",
            false => challenge.scope.as_str(),
        };
        let scope = wanted(&self.scope, asked);
        let response = http
            .persist(|| self.ask(&realm, &challenge.service, &scope))
            .await?;
        let (status, headers) = (response.status(), response.headers().clone());
        let text = body::small(response.into_body(), TOKEN_MAX, idle).await?;
        if !status.is_success() {
            let refusal = Refusal::read(status, &headers, &text);
            let refusal = match known {
                true => refusal.of_credentials(),
                false => refusal,
            };
            return Err(refusal.error(&self.purpose));
        }
        let token: Token = shoal_api_types::decode(&text)
            .map_err(|e| Error::Unreachable(format!("the token server {realm} returned no token: {e}")))?;
        if let (Some(identity), false) = (&self.identity, token.refresh_token.is_empty()) {
            *identity.lock() = token.refresh_token;
        }
        match if token.token.is_empty() {
            token.access_token
        } else {
            token.token
        } {
            empty if empty.is_empty() => Err(Error::Refused(
                "authorization server did not include a token in the response".to_owned(),
            )),
            token => Ok(token),
        }
    }

    /// The question for a token.
    fn ask(&self, realm: &Uri, service: &str, scope: &str) -> Result<Request<Outgoing>> {
        let mut fields = vec![("service", service)];
        let request = match &self.credentials {
            Credentials::Identity(identity) => {
                // This form takes all scopes in one field, the other a field each.
                fields.extend([
                    ("scope", scope),
                    ("grant_type", "refresh_token"),
                    ("client_id", "shoal"),
                    ("refresh_token", identity.as_str()),
                ]);
                let request = Request::builder().method(Method::POST).uri(realm.clone());
                request
                    .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded")
                    .body(full(encode(&fields)))
            }
            credentials => {
                let mut request = Request::builder();
                fields.extend(scope.split_whitespace().map(|scope| ("scope", scope)));
                if let Credentials::Password(user, password) = credentials {
                    fields.push(("account", user));
                    if self.identity.is_some() {
                        fields.extend([("client_id", "shoal"), ("offline_token", "true")]);
                    }
                    request = request.header(header::AUTHORIZATION, basic(user, password));
                }
                let joint = if realm.query().is_some() { '&' } else { '?' };
                request
                    .uri(format!("{realm}{joint}{}", encode(&fields)))
                    .body(full(Bytes::new()))
            }
        };
        request.map_err(|e| Error::Unreachable(format!("cannot request a token from {realm}: {e}")))
    }
}

/// What a challenge asks for, with all that we are going to need of our own repository: a registry that is looked at
/// first asks for less than one that is then written to.
fn wanted(own: &str, asked: &str) -> String {
    let repository = |scope: &str| scope.rsplit_once(':').map(|(name, _)| name.to_owned());
    let scopes = asked.split_whitespace().map(|scope| {
        let same = repository(scope).is_some() && repository(scope) == repository(own);
        if same { own } else { scope }
    });
    match asked.trim().is_empty() {
        true => own.to_owned(),
        false => scopes.collect::<Vec<_>>().join(" "),
    }
}

fn credentials(auth: AuthConfig) -> Credentials {
    if !auth.registrytoken.is_empty() {
        return Credentials::Registry(auth.registrytoken);
    }
    if !auth.identitytoken.is_empty() {
        return Credentials::Identity(auth.identitytoken);
    }
    if !auth.username.is_empty() {
        return Credentials::Password(auth.username, auth.password);
    }
    let decoded = STANDARD
        .decode(auth.auth.trim())
        .ok()
        .and_then(|bytes| String::from_utf8(bytes).ok());
    match decoded.as_deref().and_then(|text| text.split_once(':')) {
        Some((user, password)) => Credentials::Password(user.to_owned(), password.to_owned()),
        None => Credentials::None,
    }
}

/// The header of who signs in by name, if the credentials are for this registry.
pub(crate) fn basic_of(auth: AuthConfig, domain: &str) -> Option<String> {
    match is_for(&auth.serveraddress, domain).then(|| credentials(auth))? {
        Credentials::Password(user, password) => Some(basic(&user, &password)),
        _ => None,
    }
}

/// Clients write the address in many ways: `https://index.docker.io/v1/`, `registry:5000`.
fn is_for(address: &str, domain: &str) -> bool {
    let host = address
        .trim_start_matches("https://")
        .trim_start_matches("http://");
    let host = host.split('/').next().unwrap_or_default();
    let hub = |host: &str| matches!(host, "docker.io" | "index.docker.io" | "registry-1.docker.io");
    host.is_empty() || host == domain || (hub(host) && hub(domain))
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

fn encode(fields: &[(&str, &str)]) -> String {
    let pairs = fields.iter().filter(|(_, value)| !value.is_empty());
    pairs
        .map(|(key, value)| format!("{key}={}", percent_encode(value)))
        .collect::<Vec<_>>()
        .join("&")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn asks_once_for_all_it_needs() {
        let own = "repository:a/b:pull,push";
        assert_eq!(wanted(own, ""), own);
        assert_eq!(wanted(own, "repository:a/b:pull"), own);
        let mount = "repository:c:pull repository:a/b:push";
        assert_eq!(wanted(own, mount), format!("repository:c:pull {own}"));
        assert_eq!(wanted("", "registry:catalog:*"), "registry:catalog:*");
    }

    #[test]
    fn binds_credentials_to_their_registry() {
        for (address, domain, want) in [
            ("https://index.docker.io/v1/", "docker.io", true),
            ("", "docker.io", true),
            ("registry:5000", "registry:5000", true),
            ("http://registry:5000/v2/", "registry:5000", true),
            ("registry:5000", "evil:5000", false),
            ("docker.io", "evil.com", false),
        ] {
            assert_eq!(is_for(address, domain), want, "{address} for {domain}");
        }
    }
}
