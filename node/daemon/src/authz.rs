//! Authorization plugins (Docker's protocol `authz`). Each is asked in turn about every request and every response. A denial,
//! an error or a timeout ends the request.
//!
//! As in Docker, disabling a managed plugin takes it out of the chain, since nothing could enable it again otherwise. The
//! plugin itself has allowed that request. It rejoins the chain when it is enabled. No request asks for the stop during
//! a service's upgrade, so requests then wait for the plugin.

use async_trait::async_trait;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use shoal_api_backend::{Authorizer, Call, CallAnswer, Error, Result};
use shoal_node_drivers_plugins::{Call as PluginCall, Error as PluginError, Plugin, Plugins, kind};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

const REQUEST: &str = "AuthZPlugin.AuthZReq";
const ANSWER: &str = "AuthZPlugin.AuthZRes";
/// A plugin that has not decided by then has failed.
const TIMEOUT: PluginCall = PluginCall {
    limit: Duration::from_secs(30),
    again: false,
};

/// How long the daemon's start waits for a plugin that is not there yet: as long as Docker's.
const START_TIMEOUT: Duration = Duration::from_secs(30);

const UPGRADE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The chain. Which plugins are in it may change at a reload.
#[derive(Clone)]
pub struct Authorization {
    plugins: Plugins,
    names: Arc<RwLock<Vec<String>>>,
    /// Managed plugins that were last seen disabled. They may also be removed.
    disabled: Arc<RwLock<BTreeSet<String>>>,
}

/// Docker's `authorization.Request`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Question<'a> {
    #[serde(skip_serializing_if = "String::is_empty")]
    user: String,
    #[serde(rename = "UserAuthNMethod", skip_serializing_if = "str::is_empty")]
    user_method: &'static str,
    request_method: &'a str,
    request_uri: &'a str,
    /// base64, as Go encodes bytes.
    #[serde(skip_serializing_if = "String::is_empty")]
    request_body: String,
    request_headers: &'a BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    request_peer_certificates: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    response_status_code: Option<u16>,
    #[serde(skip_serializing_if = "String::is_empty")]
    response_body: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    response_headers: Option<&'a BTreeMap<String, String>>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct Verdict {
    allow: bool,
    msg: String,
    err: String,
}

impl Authorization {
    pub fn new(plugins: Plugins, names: Vec<String>) -> Self {
        let new = Self {
            plugins,
            names: Arc::default(),
            disabled: Arc::default(),
        };
        new.set(names);
        new
    }

    /// From now on these are asked, each once.
    pub fn set(&self, names: Vec<String>) {
        let mut each: Vec<String> = Vec::with_capacity(names.len());
        for name in names {
            if !each.contains(&name) {
                each.push(name);
            }
        }
        *self.names.write() = each;
    }

    /// Whether every plugin is there: a daemon that could only refuse does not start. After a boot they may come later than
    /// the daemon.
    pub async fn check(&self) -> anyhow::Result<()> {
        let names = self.names.read().clone();
        for name in names {
            if let Err(error) = self.plugins.get(&name, kind::AUTHZ).await {
                tracing::warn!(
                    "error validating authorization plugin: {error}; retrying for up to {START_TIMEOUT:?}"
                );
                let later = self.plugins.get_within(&name, kind::AUTHZ, START_TIMEOUT).await;
                later.map_err(|error| anyhow::anyhow!("error validating authorization plugin: {error}"))?;
            }
        }
        Ok(())
    }

    /// `None` for a managed plugin that has been disabled. Waits up to `patience` for one that is being upgraded.
    async fn find(&self, name: &str, patience: Duration) -> Result<Option<Plugin>, PluginError> {
        let began = Instant::now();
        loop {
            match self.plugins.get(name, kind::AUTHZ).await {
                Ok(plugin) => {
                    self.disabled.write().remove(name);
                    return Ok(Some(plugin));
                }
                Err(PluginError::Disabled(_)) if self.plugins.is_turned_off(name) => {
                    if self.disabled.write().insert(name.to_owned()) {
                        tracing::warn!(
                            plugin = name,
                            "authorization plugin is disabled; requests are not checked by it"
                        );
                    }
                    return Ok(None);
                }
                Err(PluginError::Disabled(_)) if began.elapsed() < patience => {}
                Err(PluginError::NotFound(_)) if self.disabled.read().contains(name) => return Ok(None),
                Err(error) => return Err(error),
            }
            tokio::time::sleep(UPGRADE_POLL_INTERVAL).await;
        }
    }

    async fn ask(&self, method: &str, question: &Question<'_>) -> Result<()> {
        let names = self.names.read().clone();
        for name in names {
            let failed = |reason: String| Error::system(format!("plugin {name} failed with error: {reason}"));
            let Some(plugin) = self
                .find(&name, START_TIMEOUT)
                .await
                .map_err(|e| failed(e.to_string()))?
            else {
                continue;
            };
            let verdict: Verdict = plugin
                .call(method, question, TIMEOUT)
                .await
                .map_err(|e| failed(e.to_string()))?;
            if !verdict.err.is_empty() {
                return Err(failed(verdict.err));
            }
            if !verdict.allow {
                return Err(Error::forbidden(format!(
                    "authorization denied by plugin {name}: {}",
                    verdict.msg
                )));
            }
        }
        Ok(())
    }
}

fn question(call: &Call) -> Question<'_> {
    let (user, user_method) = match (&call.node, call.certificates.first()) {
        // Never without a name: plugins take that for root on the local socket.
        (Some(node), _) => (format!("node:{node}"), "swarm"),
        (None, Some(der)) => (shoal_api_tls::common_name(der).unwrap_or_default(), "TLS"),
        (None, None) => (String::new(), ""),
    };
    let body = call.body.as_ref().map(|bytes| BASE64_STANDARD.encode(bytes));
    Question {
        user,
        user_method,
        request_method: &call.method,
        request_uri: &call.uri,
        request_body: body.unwrap_or_default(),
        request_headers: &call.headers,
        request_peer_certificates: call.certificates.iter().map(|der| certificate(der)).collect(),
        response_status_code: None,
        response_body: String::new(),
        response_headers: None,
    }
}

/// As Go marshals it: the text of the PEM file is bytes to it, so it is in base64 once more.
fn certificate(der: &[u8]) -> String {
    BASE64_STANDARD.encode(pem(der))
}

fn pem(der: &[u8]) -> String {
    let text = BASE64_STANDARD.encode(der);
    let mut out = String::from("-----BEGIN CERTIFICATE-----\n");
    for at in (0..text.len()).step_by(64) {
        out.push_str(&text[at..text.len().min(at + 64)]);
        out.push('\n');
    }
    out.push_str("-----END CERTIFICATE-----\n");
    out
}

#[async_trait]
impl Authorizer for Authorization {
    fn is_enabled(&self) -> bool {
        !self.names.read().is_empty()
    }

    async fn may_call(&self, call: &Call) -> Result<()> {
        self.ask(REQUEST, &question(call)).await
    }

    async fn may_answer(&self, call: &Call, answer: &CallAnswer) -> Result<()> {
        let body = answer.body.as_ref().map(|bytes| BASE64_STANDARD.encode(bytes));
        let question = Question {
            response_status_code: Some(answer.status),
            response_body: body.unwrap_or_default(),
            response_headers: Some(&answer.headers),
            ..question(call)
        };
        self.ask(ANSWER, &question).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_drivers_plugins::Managed;

    #[tokio::test]
    async fn an_upgrade_does_not_take_a_plugin_out_of_the_chain() {
        let plugins = Plugins::default();
        let chain = Authorization::new(plugins.clone(), vec!["guard".into()]);
        let publish = |enabled, upgrading| {
            plugins.publish(Managed {
                id: "guard".into(),
                enabled,
                upgrading,
                kinds: vec![kind::AUTHZ.into()],
                ..Managed::default()
            })
        };
        publish(false, true);
        assert!(chain.find("guard", Duration::ZERO).await.is_err());
        let enable = async {
            tokio::time::sleep(UPGRADE_POLL_INTERVAL).await;
            publish(true, false);
        };
        let (found, ()) = tokio::join!(chain.find("guard", START_TIMEOUT), enable);
        assert!(matches!(found, Ok(Some(_))));
        publish(false, false);
        assert!(matches!(chain.find("guard", Duration::ZERO).await, Ok(None)));
    }

    #[test]
    fn questions_look_as_dockers() {
        let call = Call {
            method: "POST".into(),
            uri: "/v1.44/containers/create?name=x".into(),
            headers: [("Content-Type".to_owned(), "application/json".to_owned())].into(),
            body: Some("{}".into()),
            certificates: Vec::new(),
            node: None,
        };
        let asked = serde_json::to_value(question(&call)).unwrap();
        let expected = serde_json::json!({
            "RequestMethod": "POST", "RequestUri": "/v1.44/containers/create?name=x", "RequestBody": "e30=",
            "RequestHeaders": {"Content-Type": "application/json"}
        });
        assert_eq!(asked, expected);
        assert!(pem(&[0; 100]).lines().nth(1).is_some_and(|line| line.len() == 64));
        let with_tls = Call {
            certificates: vec![vec![1, 2, 3]],
            ..call
        };
        let asked = serde_json::to_value(question(&with_tls)).unwrap();
        let shown = BASE64_STANDARD
            .decode(asked["RequestPeerCertificates"][0].as_str().unwrap())
            .unwrap();
        assert_eq!(shown, pem(&[1, 2, 3]).into_bytes());
        let of_node = Call {
            node: Some("n1".into()),
            ..Call::default()
        };
        let asked = question(&of_node);
        assert_eq!((asked.user.as_str(), asked.user_method), ("node:n1", "swarm"));
    }
}
