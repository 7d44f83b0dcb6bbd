//! Uploads a deploy's build contexts: each once, and only what differs from the node's copy.

use super::files::relative;
use super::project::Project;
use crate::commands::build::{Context, Run};
use crate::commands::upload::{Upload, chunk_list};
use crate::leaf::Session;
use anyhow::Result;
use http::Method;
use shoal_api_client::query;
use shoal_api_types::build::StoredContext;
use shoal_cli_platform::path::with_slashes;
use std::collections::BTreeMap;
use tokio::sync::Mutex;

pub struct Contexts<'a> {
    s: &'a Session,
    project: &'a Project,
    stack: String,
    /// A deployer's builds are confined to the stack.
    pub scope: Option<&'a str>,
    /// By name; `None` if the node did not keep it. Locked during an upload: they share one link, and each holds an index in memory.
    digests: Mutex<BTreeMap<String, Option<String>>>,
}

impl<'a> Contexts<'a> {
    pub fn new(s: &'a Session, project: &'a Project, stack: &str, scope: Option<&'a str>) -> Self {
        Contexts {
            s,
            project,
            stack: stack.into(),
            scope,
            digests: Mutex::default(),
        }
    }

    /// The value of a build's parameter `context`. `None` if the build must send its context itself.
    pub async fn upload(&self, context: &Context, run: &mut Run) -> Result<Option<String>> {
        let Some(folder) = context.folder() else {
            return Ok(None);
        };
        // The same in every checkout.
        let shown = |path| with_slashes(relative(path, &self.project.directory));
        let mut name = format!("{}/{}", self.stack, shown(&folder.path).display());
        if let Some(list) = &folder.own_list {
            name += &format!(" with {}", shown(list).display());
        }
        let mut digests = self.digests.lock().await;
        if !digests.contains_key(&name) {
            let pairs = [
                ("context", name.as_str()),
                ("stack", self.scope.unwrap_or_default()),
            ];
            let mut digest = None;
            if let Some(list) = chunk_list(self.s, &query("/shoal/build-contexts/chunks", &pairs)).await {
                let (folder, path) = (folder.clone(), query("/shoal/build-contexts", &pairs));
                let (body, upload) = Upload::start_delta(list, move |archive| folder.pack(archive));
                let stored = self.s.client.json::<StoredContext>(Method::POST, &path, body);
                match run.sending(Some(upload), stored).await? {
                    Ok(stored) => digest = Some(stored.digest),
                    Err(error) => run.note(&format!(
                        "note: sending the whole build context, because: {error}"
                    )),
                }
            }
            digests.insert(name.clone(), digest);
        }
        Ok((digests[&name].as_ref()).map(|digest| format!("{name}@{digest}")))
    }
}
