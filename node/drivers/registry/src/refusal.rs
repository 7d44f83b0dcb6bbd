//! What registries and their token servers say when they refuse, in the words and classes that Docker's clients know.
//!
//! [`Error::Unauthorized`] is for who is not who they say they are. What is private or does not exist is *denied*, and
//! that is another class: clients answer the first by asking for a password.

use http::{HeaderMap, StatusCode};
use serde::Deserialize;
use shoal_node_core_image::{Error, Reference};

use super::challenge::{self, challenges};

const TEXT_BYTES_MAX: usize = 512;
const UNKNOWN_MANIFEST: &str = "manifest unknown: manifest unknown";

/// What is being done, which decides how a refusal is told.
#[derive(Debug, Clone)]
pub(crate) enum Purpose {
    Pull(Reference),
    Inspect(Reference),
    Push,
    Login,
}

/// The first error that a server gave, with the code by which distribution tells them apart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Refusal {
    status: StatusCode,
    /// `DENIED`; empty if none was given.
    code: String,
    message: String,
    /// Ends the message: a body that is no JSON, quoted.
    text: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Answer {
    errors: Vec<Item>,
    /// Docker Hub's token server has only this.
    details: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Item {
    code: serde_json::Value,
    message: String,
}

impl Refusal {
    /// The challenge counts before the body: a registry says there that a repository is not for who asks, and in the body
    /// that somebody has to log in.
    pub fn read(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Refusal {
        let of = |code: &str, message: &str| Refusal {
            status,
            text: String::new(),
            code: code.to_owned(),
            message: if message.is_empty() {
                usual_message(code).to_owned()
            } else {
                message.to_owned()
            },
        };
        if status.is_client_error() {
            let asked = challenges(headers);
            let asked = asked.iter().filter_map(|text| challenge::parse(text));
            for challenge in asked.filter(|challenge| !challenge.basic) {
                match challenge.error.as_str() {
                    "invalid_token" => return of("UNAUTHORIZED", &challenge.description),
                    "insufficient_scope" => return of("DENIED", &challenge.description),
                    _ => {}
                }
            }
        }
        let answer: Answer = shoal_api_types::decode(body).unwrap_or_default();
        if let Some(item) = answer.errors.first() {
            let code = item.code.as_str().unwrap_or_default().to_ascii_uppercase();
            return of(&code, &item.message);
        }
        let code = match status {
            StatusCode::UNAUTHORIZED => "UNAUTHORIZED",
            StatusCode::FORBIDDEN => "DENIED",
            StatusCode::TOO_MANY_REQUESTS if !answer.details.is_empty() => "TOOMANYREQUESTS",
            _ => "",
        };
        let mut refusal = of(code, &answer.details);
        // A proxy or token server may give its reason as plain text. For 401 and 404 the status says it all.
        let text = String::from_utf8_lossy(&body[..body.len().min(TEXT_BYTES_MAX)]);
        if status.is_client_error()
            && !matches!(status, StatusCode::UNAUTHORIZED | StatusCode::NOT_FOUND)
            && !text.trim().is_empty()
            && serde_json::from_slice::<serde::de::IgnoredAny>(body).is_err()
        {
            refusal.text = format!(
                ": error parsing HTTP {} response body: {:?}",
                status.as_u16(),
                text.trim()
            );
        }
        refusal
    }

    /// For credentials that a token server turned down without a reason.
    pub fn of_credentials(mut self) -> Refusal {
        if self.code == "UNAUTHORIZED" && self.message == usual_message("UNAUTHORIZED") {
            self.message = "incorrect username or password".to_owned();
        }
        self
    }

    pub fn error(&self, purpose: &Purpose) -> Error {
        match purpose {
            // Here Docker says only what the registry said.
            Purpose::Inspect(_) if self.is_unknown_manifest() => Error::NotFound(UNKNOWN_MANIFEST.to_owned()),
            Purpose::Pull(name) | Purpose::Inspect(name) => self.of_pull(name),
            Purpose::Push => self.of_push(),
            Purpose::Login => match self.code.as_str() {
                "UNAUTHORIZED" | "DENIED" => Error::Unauthorized(self.words()),
                _ => Error::Unreachable(self.words()),
            },
        }
    }

    /// Whether the registry has no such manifest, and says nothing of its own about it.
    fn is_unknown_manifest(&self) -> bool {
        match self.code.as_str() {
            "MANIFEST_UNKNOWN" => self.message == usual_message("MANIFEST_UNKNOWN"),
            "" => self.status == StatusCode::NOT_FOUND && self.message.is_empty(),
            _ => false,
        }
    }

    fn of_pull(&self, name: &Reference) -> Error {
        let (repository, why) = (name.familiar_name(), self.words());
        match (self.code.as_str(), self.status) {
            ("DENIED", _) => Error::NotFound(format!(
                "pull access denied for {repository}, repository does not exist or may require 'docker login': {why}"
            )),
            ("NAME_UNKNOWN", _) => Error::NotFound(format!("repository {repository} not found: {why}")),
            ("MANIFEST_UNKNOWN", _) => {
                Error::NotFound(format!("manifest for {} not found: {why}", name.familiar()))
            }
            ("", StatusCode::NOT_FOUND) => {
                let why = match self.message.as_str() {
                    "" => UNKNOWN_MANIFEST,
                    said => said,
                };
                Error::NotFound(format!("manifest for {} not found: {why}", name.familiar()))
            }
            ("UNAUTHORIZED", _) => Error::Unauthorized(why),
            (_, StatusCode::NOT_FOUND) => Error::NotFound(why),
            _ => Error::Unreachable(why),
        }
    }

    fn of_push(&self) -> Error {
        let passing = !self.status.is_client_error() || self.status == StatusCode::TOO_MANY_REQUESTS;
        match self.code.as_str() {
            "DENIED" | "UNAUTHORIZED" => Error::Unauthorized(self.words()),
            _ if passing => Error::Unreachable(self.words()),
            _ => Error::Refused(self.words()),
        }
    }

    /// `denied: requested access to the resource is denied`.
    fn words(&self) -> String {
        let words = match (self.code.as_str(), self.message.as_str()) {
            ("", "") => format!("received unexpected HTTP status: {}", self.status),
            ("", message) => format!("unknown: {message}"),
            (code, message) => format!("{}: {message}", code.to_ascii_lowercase().replace('_', " ")),
        };
        words + &self.text
    }
}

/// Those that distribution has for codes that came without a message.
fn usual_message(code: &str) -> &'static str {
    match code {
        "UNAUTHORIZED" => "authentication required",
        "DENIED" => "requested access to the resource is denied",
        "MANIFEST_UNKNOWN" => "manifest unknown",
        "NAME_UNKNOWN" => "repository name not known to registry",
        "BLOB_UNKNOWN" => "blob unknown to registry",
        "TOOMANYREQUESTS" => "too many requests",
        "UNSUPPORTED" => "The operation is unsupported.",
        "UNAVAILABLE" => "service unavailable",
        "" => "",
        _ => "unknown error",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::header::WWW_AUTHENTICATE;

    fn refusal(status: u16, challenge: &str, body: &str) -> Refusal {
        let mut headers = HeaderMap::new();
        if !challenge.is_empty() {
            headers.insert(WWW_AUTHENTICATE, challenge.parse().expect("value"));
        }
        Refusal::read(
            StatusCode::from_u16(status).expect("status"),
            &headers,
            body.as_bytes(),
        )
    }

    const LOGIN: &str =
        r#"{"errors":[{"code":"UNAUTHORIZED","message":"authentication required","detail":null}]}"#;
    const DENIED: &str =
        r#"{"errors":[{"code":"DENIED","message":"requested access to the resource is denied"}]}"#;

    #[test]
    fn what_is_private_or_missing_is_denied_and_no_matter_of_passwords() {
        let name = Reference::parse("r.lan/a").expect("name");
        let denied = "pull access denied for r.lan/a, repository does not exist or may require 'docker login': \
                      denied: requested access to the resource is denied";
        for (status, challenge, body) in [
            (401, r#"Bearer realm="x",error="insufficient_scope""#, LOGIN),
            (403, "", DENIED),
            (403, "", ""),
        ] {
            let refusal = refusal(status, challenge, body);
            let error = refusal.error(&Purpose::Pull(name.clone()));
            assert!(
                matches!(&error, Error::NotFound(text) if text == denied),
                "{error:?}"
            );
            let error = refusal.error(&Purpose::Push);
            assert_eq!(
                error.to_string(),
                "denied: requested access to the resource is denied"
            );
        }
    }

    #[test]
    fn the_servers_own_words_are_passed_on() {
        let own = r#"{"errors":[{"code":"UNAUTHORIZED","message":"no account here"}]}"#;
        for (status, challenge, body, want) in [
            (401, "", own, "unauthorized: no account here"),
            (
                403,
                "",
                "not from this address\n",
                r#"denied: requested access to the resource is denied: error parsing HTTP 403 response body: "not from this address""#,
            ),
            (401, "", "", "unauthorized: authentication required"),
            (
                401,
                "",
                r#"{"Errors":[{"Code":"UNAUTHORIZED","Message":"no"}]}"#,
                "unauthorized: no",
            ),
            (
                401,
                "",
                r#"{"details":"incorrect username or password"}"#,
                "unauthorized: incorrect username or password",
            ),
            (
                401,
                r#"Bearer realm="x",error="invalid_token",error_description="too old""#,
                LOGIN,
                "unauthorized: too old",
            ),
            (
                429,
                "",
                r#"{"errors":[{"code":"TOOMANYREQUESTS","message":"out of tokens"}]}"#,
                "toomanyrequests: out of tokens",
            ),
            (
                429,
                "",
                "",
                "received unexpected HTTP status: 429 Too Many Requests",
            ),
            (
                500,
                "",
                r#"{"errors":[{"status":500,"message":"disk full"}]}"#,
                "unknown: disk full",
            ),
        ] {
            assert_eq!(
                refusal(status, challenge, body).error(&Purpose::Push).to_string(),
                want
            );
        }
        let turned_down = refusal(401, "", "{}").of_credentials().error(&Purpose::Login);
        assert!(
            matches!(&turned_down, Error::Unauthorized(text) if text == "unauthorized: incorrect username or password")
        );
    }
}
