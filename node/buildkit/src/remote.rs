//! A remote file or repository that a client looks into before it builds: `-f https://…`, `buildx bake https://….git`. It is
//! fetched as ADD would do it, into an image without anything else.

use crate::session::SessionClient;
use async_trait::async_trait;
use prost::Message;
use shoal_api_buildkit::definition::{Definition, Op, Source};
use shoal_node_builder::{Client, Connection, Error, Result, Secret, Tree, Wanted};

/// The Dockerfile that fetches a source; None for one that is neither a file nor a repository.
pub(crate) fn dockerfile(source: &Source) -> Option<String> {
    let attribute = |name: &str| source.attributes.get(name).filter(|value| !value.is_empty());
    let (from, to) = match source.identifier.split_once("://")? {
        ("git", _) => (repository(source), String::new()),
        ("http" | "https", rest) => {
            let last = rest.split(['?', '#']).next()?.rsplit('/').next()?;
            let name = attribute("http.filename").map_or(last, String::as_str);
            (source.identifier.clone(), name.to_owned())
        }
        _ => return None,
    };
    let literal = |text: String| text.replace('\\', "\\\\").replace('$', "\\$");
    let words = serde_json::json!([
        literal(from.trim_end_matches('#').to_owned()),
        literal(format!("/{to}"))
    ]);
    Some(format!("FROM scratch\nADD {words}\n"))
}

/// `URL#REFERENCE:DIRECTORY` of a git source; what follows `#` may be missing.
fn repository(source: &Source) -> String {
    let (plain, fragment) = source
        .identifier
        .split_once('#')
        .unwrap_or((&source.identifier, ""));
    let full = source.attributes.get("git.fullurl").filter(|url| !url.is_empty());
    let url = full.and_then(|url| url.split('#').next()).unwrap_or(plain);
    // An HTTP URL is taken for a repository by its end.
    let end = if url.starts_with("http") && !url.ends_with(".git") {
        ".git"
    } else {
        ""
    };
    format!("{url}{end}#{fragment}")
}

/// The URL of a repository's directory. A bake file in a repository gives its contexts so: as the source, and a copy from it.
pub(crate) fn subdirectory(definition: &Definition) -> Option<String> {
    let [source, copy, _end] = &definition.operations[..] else {
        return None;
    };
    let source = Op::decode(&source[..]).ok()?.source?;
    let [action] = <[_; 1]>::try_from(Op::decode(&copy[..]).ok()?.file?.actions).ok()?;
    let copy = action.copy.filter(|copy| copy.destination == "/")?;
    let url = source
        .identifier
        .starts_with("git://")
        .then(|| repository(&source))?;
    let separator = if url.split_once('#')?.1.contains(':') {
        '/'
    } else {
        ':'
    };
    Some(format!("{url}{separator}{}", copy.source))
}

/// A client that has a Dockerfile, and the logins of a session.
pub(crate) struct Text {
    pub session: SessionClient,
    pub dockerfile: String,
}

#[async_trait]
impl Client for Text {
    async fn directory(&self, _: &str, _: &Wanted) -> Result<Tree> {
        let (contexts, text) = (self.session.contexts.clone(), self.dockerfile.clone());
        let write = move || {
            let lease = contexts.change("", Vec::new())?.complete(|| None)?;
            std::fs::write(lease.root().join("Dockerfile"), text)?;
            Ok::<_, std::io::Error>(lease)
        };
        let written = tokio::task::spawn_blocking(write)
            .await
            .map_err(std::io::Error::other);
        let lease = written.and_then(|written| written);
        let lease = lease.map_err(|error| Error::system(format!("writing a Dockerfile: {error}")))?;
        Ok(Tree::new(lease.root(), lease))
    }

    async fn secret(&self, id: &str) -> Result<Option<Secret>> {
        self.session.secret(id).await
    }

    async fn has_ssh(&self, id: &str) -> Result<bool> {
        self.session.has_ssh(id).await
    }

    async fn ssh(&self, id: &str) -> Result<Connection> {
        self.session.ssh(id).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fetched(identifier: &str, attributes: &[(&str, &str)]) -> Option<String> {
        dockerfile(&Source {
            identifier: identifier.into(),
            attributes: attributes
                .iter()
                .map(|(key, value)| ((*key).into(), (*value).into()))
                .collect(),
        })
    }

    #[test]
    fn sources_are_added() {
        let file = fetched("https://host/a/$x?y=1", &[("http.filename", "Dockerfile")]);
        assert_eq!(
            file.expect("file"),
            "FROM scratch\nADD [\"https://host/a/\\\\$x?y=1\",\"/Dockerfile\"]\n"
        );
        let repository = fetched(
            "git://host/r.git#main:dir",
            &[("git.fullurl", "https://host/r.git")],
        );
        assert_eq!(
            repository.expect("repository"),
            "FROM scratch\nADD [\"https://host/r.git#main:dir\",\"/\"]\n"
        );
        assert!(fetched("docker-image://x", &[]).is_none() && fetched("x", &[]).is_none());
    }
}
