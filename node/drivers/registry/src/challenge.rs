//! What a server asks for: `WWW-Authenticate: Bearer realm="…",service="…",scope="…"`.

use http::{HeaderMap, header};

/// One challenge, as far as it is of use here.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Challenge {
    pub basic: bool,
    pub realm: String,
    pub service: String,
    pub scope: String,
    /// Why what was shown is not enough (RFC 6750, 3.1).
    pub error: String,
    pub description: String,
}

/// All that an answer asks for, as text.
pub(crate) fn challenges(headers: &HeaderMap) -> Vec<String> {
    let values = headers.get_all(header::WWW_AUTHENTICATE).iter();
    values
        .filter_map(|value| value.to_str().ok())
        .map(str::to_owned)
        .collect()
}

/// Quoted values may hold commas, and quotes behind a backslash.
pub(crate) fn parse(text: &str) -> Option<Challenge> {
    let (scheme, mut rest) = text.trim().split_once(' ').unwrap_or((text.trim(), ""));
    let mut challenge = Challenge {
        basic: scheme.eq_ignore_ascii_case("basic"),
        ..Challenge::default()
    };
    if !challenge.basic && !scheme.eq_ignore_ascii_case("bearer") {
        return None;
    }
    while let Some((key, after)) = rest.split_once('=') {
        let (value, next) = match after.strip_prefix('"') {
            Some(quoted) => unquoted(quoted),
            None => {
                let (value, next) = after.split_once(',').unwrap_or((after, ""));
                (value.trim().to_owned(), next)
            }
        };
        let key = key.trim().trim_start_matches(',').trim().to_ascii_lowercase();
        match key.as_str() {
            "realm" => challenge.realm = value,
            "service" => challenge.service = value,
            "scope" => challenge.scope = value,
            "error" => challenge.error = value,
            "error_description" => challenge.description = value,
            _ => {}
        }
        rest = next;
    }
    Some(challenge)
}

/// The value up to its closing quote, and what follows that.
fn unquoted(text: &str) -> (String, &str) {
    let mut value = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return (value, &text[at + 1..]),
            '\\' => value.extend(chars.next().map(|(_, c)| c)),
            c => value.push(c),
        }
    }
    (value, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_challenges() {
        let text = r#"Bearer realm="https://auth/token",service="reg,istry",scope="repository:a/b:pull,push",error="insufficient_scope""#;
        let want = Challenge {
            realm: "https://auth/token".into(),
            service: "reg,istry".into(),
            scope: "repository:a/b:pull,push".into(),
            error: "insufficient_scope".into(),
            ..Challenge::default()
        };
        assert_eq!(parse(text), Some(want));
        assert!(parse("basic realm=x").is_some_and(|challenge| challenge.basic && challenge.realm == "x"));
        assert_eq!(parse("Negotiate"), None);
    }

    #[test]
    fn quotes_within_quotes_do_not_end_a_value() {
        let text = r#"Bearer realm="https://auth/\"x\"",service="a \\ b",scope=repository:a:pull , error="e"#;
        let challenge = parse(text).expect("a challenge");
        assert_eq!(challenge.realm, r#"https://auth/"x""#);
        assert_eq!(challenge.service, r"a \ b");
        assert_eq!((&*challenge.scope, &*challenge.error), ("repository:a:pull", "e"));
    }

    #[test]
    fn malformed_challenges_do_not_panic() {
        let seeds = [
            r#"Bearer realm="https://auth/token",service="reg,istry",scope="repository:a/b:pull,push""#,
            "Basic realm=x",
            "Negotiate",
        ];
        shoal_tests_mutate::mutations(&seeds, 6000, |input| drop(parse(&String::from_utf8_lossy(input))));
    }
}
