//! A remote file, archive or repository that a client names by an LLB definition: to read it before the build (`-f https://…`, a
//! bake file, a policy file), or as a context.

use crate::session::SessionClient;
use async_trait::async_trait;
use prost::Message;
use shoal_api_buildkit::definition::{Definition, FileCopy, Op, Source};
use shoal_node_builder::{Client, Connection, Error, Result, Secret, Tree, Wanted};

/// Attributes of a git source, and the keys of a git URL's query that mean the same.
const GIT_QUERY: [(&str, &str); 4] = [
    ("git.checksum", "checksum"),
    ("git.fetchbycommit", "fetch-by-commit"),
    ("git.keepgitdir", "keep-git-dir"),
    ("git.mtime", "mtime"),
];
/// Clients always send the default ids of the secrets and the agent, which the builder uses too. The builder checks host keys
/// by its own rules.
const GIT_DEFAULTS: [&str; 4] = [
    "git.authheadersecret",
    "git.authtokensecret",
    "git.mountsshsock",
    "git.knownsshhosts",
];

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Remote {
    /// A download as it is.
    File { url: String, name: String },
    /// The URL of a repository's directory, or of an archive that is unpacked.
    Context(String),
}

impl Remote {
    /// Reads a source followed by copies that unpack it or select a directory. None for any other definition.
    pub fn parse(definition: &Definition) -> Option<Remote> {
        let [source, copies @ .., _end] = &definition.operations[..] else {
            return None;
        };
        let source = Op::decode(&source[..]).ok()?.source?;
        let copies: Vec<FileCopy> = copies.iter().map(|op| plain_copy(op)).collect::<Option<_>>()?;
        let directory = |copies: &[FileCopy]| {
            let parts = copies.iter().flat_map(|copy| copy.source.split('/'));
            let parts: Vec<_> = parts.filter(|part| !matches!(*part, "" | ".")).collect();
            (!copies.iter().any(|copy| copy.unpack)).then(|| parts.join("/"))
        };
        let (scheme, rest) = source.identifier.split_once("://")?;
        let is_download =
            matches!(scheme, "http" | "https") && source.attributes.keys().all(|key| key == "http.filename");
        match &copies[..] {
            _ if scheme == "git" => repository(&source, &directory(&copies)?).map(Remote::Context),
            [] if is_download => {
                let last = rest.split(['?', '#']).next()?.rsplit('/').next()?;
                let name = source
                    .attributes
                    .get("http.filename")
                    .filter(|name| !name.is_empty());
                Some(Remote::File {
                    name: name.map_or(last, String::as_str).to_owned(),
                    url: source.identifier.clone(),
                })
            }
            [first, rest @ ..] if is_download && first.unpack && directory(rest)?.is_empty() => {
                Some(Remote::Context(source.identifier.clone()))
            }
            _ => None,
        }
    }
}

/// The operation's only action, if it copies into the root and changes nothing.
fn plain_copy(op: &[u8]) -> Option<FileCopy> {
    let op = Op::decode(op).ok().filter(|op| op.inputs.len() == 1)?;
    let [action] = <[_; 1]>::try_from(op.file?.actions).ok()?;
    action.copy.filter(|copy| {
        let keeps_metadata = copy.owner.is_none() && copy.mode == -1 && copy.mode_text.is_empty();
        let takes_all = copy.include_patterns.is_empty() && copy.exclude_patterns.is_empty();
        copy.destination == "/" && keeps_metadata && takes_all
    })
}

/// `URL?QUERY#REFERENCE:DIRECTORY` of a git source. None if it has an attribute that no URL can express.
fn repository(source: &Source, directory: &str) -> Option<String> {
    let (mut url, fragment) = source
        .identifier
        .split_once('#')
        .unwrap_or((&source.identifier, ""));
    let mut query = Vec::new();
    for (key, value) in source.attributes.iter().filter(|(_, value)| !value.is_empty()) {
        match (
            key.as_str(),
            GIT_QUERY.iter().find(|(attribute, _)| attribute == key),
        ) {
            (_, Some((_, name))) => query.push(format!("{name}={value}")),
            ("git.skipsubmodules", _) => query.push(format!("submodules={}", value != "true")),
            ("git.fullurl", _) => url = value.split('#').next()?,
            (key, _) if GIT_DEFAULTS.contains(&key) => {}
            _ => return None,
        }
    }
    // An HTTP URL is taken for a repository by its end.
    let end = if url.starts_with("http") && !url.ends_with(".git") {
        ".git"
    } else {
        ""
    };
    let mark = if query.is_empty() { "" } else { "?" };
    let (reference, above) = fragment.split_once(':').unwrap_or((fragment, ""));
    let directory = format!("{above}/{directory}");
    let fragment = format!("#{reference}:{}", directory.trim_matches('/'));
    Some(format!(
        "{url}{end}{mark}{}{}",
        query.join("&"),
        fragment.trim_end_matches([':', '#'])
    ))
}

/// The Dockerfile that downloads a file into an empty image.
pub(crate) fn download(url: &str, name: &str) -> String {
    let literal = |text: &str| text.replace('\\', "\\\\").replace('$', "\\$");
    let words = serde_json::json!([literal(url), literal(&format!("/{name}"))]);
    format!("FROM scratch\nADD {words}\n")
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
        let written = shoal_node_spawn::spawn_blocking(write)
            .await
            .map_err(std::io::Error::other);
        let lease = written.and_then(|written| written);
        let lease = lease.map_err(|error| Error::system(format!("could not write a Dockerfile: {error}")))?;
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
    use shoal_api_buildkit::definition::{FileAction, FileOp, Input};

    /// `copies` are the path that each copies, and whether it unpacks.
    fn parse(identifier: &str, attributes: &[(&str, &str)], copies: &[(&str, bool)]) -> Option<Remote> {
        let source = Source {
            identifier: identifier.into(),
            attributes: attributes
                .iter()
                .map(|(key, value)| ((*key).into(), (*value).into()))
                .collect(),
        };
        let mut operations = vec![Op {
            source: Some(source),
            ..Op::default()
        }];
        for (path, unpack) in copies {
            let copy = Some(FileCopy {
                source: (*path).into(),
                destination: "/".into(),
                mode: -1,
                unpack: *unpack,
                ..FileCopy::default()
            });
            operations.push(Op {
                inputs: vec![Input::default()],
                file: Some(FileOp {
                    actions: vec![FileAction { copy }],
                }),
                ..Op::default()
            });
        }
        operations.push(Op::default());
        Remote::parse(&Definition {
            operations: operations.iter().map(|op| op.encode_to_vec().into()).collect(),
            ..Definition::default()
        })
    }

    #[test]
    fn definitions_become_urls() {
        let context = |url: &str| Some(Remote::Context(url.into()));
        let (url, named) = ("https://host/a/$x?y=1", [("http.filename", "f")]);
        let file = Remote::File {
            url: url.into(),
            name: "f".into(),
        };
        assert_eq!(parse(url, &named, &[]), Some(file));
        assert_eq!(
            download(url, "f"),
            "FROM scratch\nADD [\"https://host/a/\\\\$x?y=1\",\"/f\"]\n"
        );
        assert_eq!(parse(url, &named, &[("/f", true), ("/.", false)]), context(url));
        let git = [
            ("git.fullurl", "https://host/r"),
            ("git.checksum", "abc"),
            ("git.skipsubmodules", "true"),
        ];
        assert_eq!(
            parse("git://host/r#main:dir", &git, &[("/sub", false)]),
            context("https://host/r.git?checksum=abc&submodules=false#main:dir/sub")
        );
    }

    #[test]
    fn other_definitions_are_not_misread() {
        assert_eq!(parse("docker-image://x", &[], &[]), None);
        assert_eq!(
            parse("https://host/f", &[("http.checksum", "sha256:0")], &[]),
            None
        );
        assert_eq!(
            parse("https://host/f", &[], &[("/f", true), ("/sub", false)]),
            None
        );
        assert_eq!(parse("git://host/r", &[("git.bundle", "b")], &[]), None);
    }
}
