//! Looks up a request's object, and checks that the user may reach it.

use crate::layers::lookup;
use crate::layers::next::{Next, Request};
use crate::remote;
use crate::reply::Failure;
use serde::de::DeserializeOwned;
use serde_json::Value;
use shoal_api_backend::{Class, Error};
use shoal_api_types::access::Grant;
use shoal_api_types::container::ContainerInspect;
use shoal_api_types::exec::ExecInspect;
use shoal_api_types::go::percent_encode;
use shoal_api_types::mount::MountType;
use shoal_api_types::volume::Volume;
use shoal_node_core_access::{Check, Denied, Match, Subject, confine};

/// The reason why a request does not reach its handler.
pub(super) enum Stop {
    Denied(Denied),
    Concealed(Error),
    Failed(Error),
}

impl From<Denied> for Stop {
    fn from(denied: Denied) -> Self {
        Self::Denied(denied)
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure.0)
    }
}

#[derive(Clone, Copy)]
pub(super) struct Judge<'a> {
    pub next: Next<'a>,
    pub grant: &'a Grant,
}

impl Judge<'_> {
    /// Looks up the object in the path, and checks that the user may reach it.
    pub async fn object(self, subject: Subject, found: Match<'_>) -> Result<Value, Stop> {
        let missing = || Error::not_found(subject.not_found(&found.name()));
        let object: Value = self.find(subject, found.object).await?.ok_or_else(missing)?;
        let exec = (subject == Subject::Exec).then(|| typed::<ExecInspect>(&object));
        let exec = exec.transpose()?;
        let container = match &exec {
            Some(exec) => {
                let container = self
                    .find(Subject::Container, &percent_encode(&exec.container_id))
                    .await?;
                Some(container.ok_or_else(missing)?)
            }
            None => None,
        };
        let (kind, owner) = match &container {
            Some(container) => (Subject::Container, container),
            None => (subject, &object),
        };
        if !kind.passes(found.rule.check, self.grant, owner) {
            return Err(match kind.passes(Check::Visible, self.grant, owner) {
                true => {
                    Denied("it is only shared with the user's stacks, so this needs the admin role".into())
                        .into()
                }
                false => Stop::Concealed(missing()),
            });
        }
        if found.rule.check == Check::Enter {
            let container: ContainerInspect = typed(owner)?;
            confine::check_container(self.grant, &container)?;
            self.mounted_volumes(&container).await?;
            exec.iter().try_for_each(confine::check_process)?;
        }
        Ok(object)
    }

    /// Reads the volumes on the container's node.
    async fn mounted_volumes(self, container: &ContainerInspect) -> Result<(), Stop> {
        let path = Subject::Container.path(&percent_encode(&container.id));
        for mount in &container.mounts {
            if mount.kind != MountType::Volume || mount.driver != "local" {
                continue;
            }
            let mut name = percent_encode(&mount.name);
            if let Some((_, location)) = remote::locate(&self.next.router.backends, &path).await {
                name = format!("{}/{name}", percent_encode(&location.node.id));
            }
            let volume: Volume = lookup::fetch(self.next, &Subject::Volume.path(&name)).await?;
            confine::check_mounted_volume(self.grant, mount, &volume)?;
        }
        Ok(())
    }

    /// None also for an invalid or ambiguous reference, whose message could name other stacks' objects.
    pub async fn find<T: DeserializeOwned>(self, subject: Subject, object: &str) -> Result<Option<T>, Error> {
        match lookup::fetch(self.next, &subject.path(object)).await {
            Err(error) if matches!(error.class, Class::NotFound | Class::InvalidParameter) => Ok(None),
            result => result.map(Some),
        }
    }
}

pub(super) fn typed<T: DeserializeOwned>(object: &Value) -> Result<T, Error> {
    T::deserialize(object).map_err(Error::internal)
}

pub(super) fn set_target(request: &mut Request, path: &str, query: Option<&str>) -> Result<(), Error> {
    let target = query.map_or_else(|| path.to_owned(), |query| format!("{path}?{query}"));
    *request.uri_mut() = target.parse().map_err(Error::internal)?;
    Ok(())
}
