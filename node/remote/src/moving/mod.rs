//! `shoal container move`.
//!
//! ```text
//! source   runs ───────────────────── stop ── read ─────────────────────────── remove
//! target   image, volumes, NAME.moving ────── write, sync ── rename ── start ──▶
//! ```
//! The original is only stopped and read until its copy is durable and started. So a whole container exists at every
//! instant, whichever of the three nodes dies, and there is no journal. A copy that may have run is never removed.

mod definition;
mod survey;

use crate::client::Client;
use crate::{create, image};
use futures_util::{StreamExt, stream};
use http::Method;
use serde_json::json;
use shoal_api_backend::{BoxStream, Class, CreateContainer, Error, MoveContainer, Result};
use shoal_api_http::escaped;
use shoal_api_types::container::{ContainerInspect, State};
use shoal_api_types::message::JsonMessage;
use survey::Survey;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Steps that wait for a slow client; further ones are not told.
const STEPS_MAX: usize = 256;

/// Refuses the move, or begins it in the background and answers its steps.
pub(crate) async fn begin(
    source: Client,
    target: Client,
    reference: &str,
    options: MoveContainer,
) -> Result<BoxStream<Result<JsonMessage>>> {
    let attempt = format!(
        "could not move container {reference} to node {}",
        target.node.name
    );
    let failed = move |e: Error| Error::new(e.class, format!("{attempt}: {e}"));
    let survey = Survey::of(&source, &target, reference, options.shared_mounts)
        .await
        .map_err(&failed)?;
    let (steps, told) = mpsc::channel(STEPS_MAX);
    let moving = Move {
        source,
        target,
        survey,
        keep: options.keep,
        steps,
        done: Done::default(),
    };
    let ended = tokio::spawn(async move {
        moving
            .run()
            .await
            .map_err(failed)
            .inspect_err(|error| tracing::warn!("{error}"))
    });
    let last = async {
        ended
            .await
            .map_err(|e| Error::system(format!("the move ended early: {e}")))?
    };
    Ok(Box::pin(
        ReceiverStream::new(told).map(Ok).chain(stream::once(last)),
    ))
}

struct Move {
    source: Client,
    target: Client,
    survey: Survey,
    keep: bool,
    steps: mpsc::Sender<JsonMessage>,
    done: Done,
}

/// What a failure has to take back.
#[derive(Default)]
struct Done {
    volumes: Vec<String>,
    copy: Option<String>,
    /// The original ran, and was asked to stop.
    stopped: bool,
}

impl Move {
    async fn run(mut self) -> Result<JsonMessage> {
        let copy = match self.copy().await {
            Ok(copy) => copy,
            Err(error) => return Err(self.undo(error).await),
        };
        if self.done.stopped {
            self.start(&copy).await?;
        }
        if let Err(error) = self.retire_original().await {
            self.tell(format!(
                "WARNING: the original or a volume of it is left: {error}"
            ));
        }
        Ok(JsonMessage::status(self.name_on(&self.target)))
    }

    /// Answers the id of a whole copy that has never run.
    async fn copy(&mut self) -> Result<String> {
        let copy = self.create().await?;
        let original = &self.survey.container.id;
        if state(&self.source, original).await?.running {
            self.tell(format!("Stopping {}", self.name_on(&self.source)));
            self.done.stopped = true;
            act(&self.source, original, "stop").await?;
        }
        let before = state(&self.source, original).await?;
        for (volume, mount) in &self.survey.volumes_to_copy {
            self.tell(format!("Copying volume {volume}"));
            self.copy_data(&copy, mount).await?;
        }
        self.tell("Copying the container's own layer".into());
        self.copy_data(&copy, "/").await?;
        let after = state(&self.source, original).await?;
        if after.running || after.started_at != before.started_at {
            return Err(Error::conflict("it was started while it was copied"));
        }
        act(
            &self.target,
            &copy,
            &format!("rename?name={}", escaped(self.survey.name())),
        )
        .await?;
        Ok(copy)
    }

    /// All that can be done while the original runs.
    async fn create(&mut self) -> Result<String> {
        let original = &self.survey.container;
        self.tell(format!("Preparing {}", self.name_on(&self.target)));
        let image = image::provide(
            &self.source,
            &self.target,
            &original.image,
            &original.config.image,
        )
        .await?;
        for volume in &self.survey.volumes_to_create {
            let request = json!({
                "Name": volume.name, "Driver": volume.driver, "DriverOpts": volume.options, "Labels": volume.labels
            });
            self.target.post("/volumes/create", &request).await.map(drop)?;
            // Removing a driver's volume could delete data that the original uses.
            if definition::holds_data(volume) {
                self.done.volumes.push(volume.name.clone());
            }
        }
        let request = CreateContainer {
            name: self.survey.interim_name(),
            platform: original
                .image_manifest_descriptor
                .as_ref()
                .and_then(|manifest| manifest.platform.clone()),
            request: definition::of_copy(original, image),
            ..CreateContainer::default()
        };
        let copy = create::on(&self.target, &request).await?.id;
        Ok(self.done.copy.insert(copy).clone())
    }

    async fn copy_data(&self, copy: &str, mount: &str) -> Result<()> {
        let path = |id: &str| format!("/containers/{}/data?mount={}", escaped(id), escaped(mount));
        let tar = self
            .source
            .call(Method::GET, &path(&self.survey.container.id))
            .await?;
        self.target.upload(Method::PUT, &path(copy), tar).await.map(drop)
    }

    async fn start(&self, copy: &str) -> Result<()> {
        self.tell(format!("Starting {}", self.name_on(&self.target)));
        let Err(error) = act(&self.target, copy, "start").await else {
            return Ok(());
        };
        // After a broken connection the start may still be under way.
        let refused = error.class != Class::Unavailable;
        if refused
            && state(&self.target, copy)
                .await
                .is_ok_and(|state| state.status == "created")
        {
            return Err(self.undo(error).await);
        }
        let (copy, original) = (self.name_on(&self.target), self.name_on(&self.source));
        Err(Error::new(
            error.class,
            format!("{error}; {copy} is complete and may be running, so {original} stays stopped"),
        ))
    }

    async fn retire_original(&self) -> Result<()> {
        let original = &self.survey.container.id;
        if self.keep {
            // `--restart always` would start it with its daemon, beside the copy.
            let never = json!({"RestartPolicy": {"Name": "no"}});
            return self
                .source
                .post(&format!("/containers/{}/update", escaped(original)), &never)
                .await
                .map(drop);
        }
        self.tell(format!("Removing {}", self.name_on(&self.source)));
        let volumes: Vec<String> = self.survey.volumes_to_copy.keys().cloned().collect();
        remove(&self.source, Some(original), &volumes).await
    }

    /// Takes back what was done, as far as the nodes answer, and adds to `error` how things stand.
    async fn undo(&self, mut error: Error) -> Error {
        let original = self.name_on(&self.source);
        if self.done.stopped {
            error.message += &match act(&self.source, &self.survey.container.id, "start").await {
                Ok(()) => format!("; {original} runs again"),
                Err(why) => format!("; {original} is intact but could not be started again: {why}"),
            };
        }
        if let Err(why) = remove(&self.target, self.done.copy.as_deref(), &self.done.volumes).await {
            error.message += &format!("; the incomplete copy could not be removed: {why}");
        }
        error
    }

    fn name_on(&self, client: &Client) -> String {
        format!("{}/{}", client.node.name, self.survey.name())
    }

    fn tell(&self, step: String) {
        let _ = self.steps.try_send(JsonMessage::status(step));
    }
}

async fn state(node: &Client, id: &str) -> Result<State> {
    let container: ContainerInspect = node.get(&format!("/containers/{}/json", escaped(id))).await?;
    Ok(container.state)
}

async fn act(node: &Client, id: &str, verb: &str) -> Result<()> {
    node.call(Method::POST, &format!("/containers/{}/{verb}", escaped(id)))
        .await
        .map(drop)
}

/// Never by force: a container that runs and a volume that is in use stay.
async fn remove(node: &Client, container: Option<&str>, volumes: &[String]) -> Result<()> {
    let mut paths = Vec::from_iter(container.map(|id| format!("/containers/{}?v=1", escaped(id))));
    paths.extend(volumes.iter().map(|name| format!("/volumes/{}", escaped(name))));
    for path in paths {
        match node.call(Method::DELETE, &path).await {
            Err(error) if error.class != Class::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
