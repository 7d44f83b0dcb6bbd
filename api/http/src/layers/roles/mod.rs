//! Enforces a client's role. `node/core/access` decides; this layer looks objects up and rewrites requests and responses.
//!
//! The handler executes exactly what was judged: the path gets the judged object's id, and the body is the judged value,
//! encoded again.

mod queries;
mod responses;
mod specs;

use super::{Next, Request, lookup};
use crate::escaped;
use crate::params::Params;
use crate::reply::{Answer, Failure};
use axum::response::IntoResponse;
use serde::de::DeserializeOwned;
use serde_json::Value;
use shoal_api_backend::{Class, Error};
use shoal_api_types::access::{Grant, Identity, Role};
use shoal_api_types::exec::ExecInspect;
use shoal_node_core_access::{Check, Denied, Match, Reply, Subject, View, admit, confine, is_limited};

/// In the extensions of a 404 that hides another stack's object, so that it is audited as a refusal.
#[derive(Clone, Copy)]
pub(super) struct Concealed;

/// In the extensions of the response to a service's update: the fields that changed. The client's body has hidden values,
/// which would look like changes.
#[derive(Clone)]
pub(super) struct Changed(pub Vec<String>);

/// The reason why a request does not reach its handler.
enum Stop {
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

pub(super) async fn enforce(request: Request, next: Next<'_>) -> Answer {
    match &next.origin.caller {
        // Boxed, so that the future of an admin's request stays small.
        Some(caller) if caller.identity.grant.role < Role::Admin => {
            Box::pin(restrict(request, next, &caller.identity)).await
        }
        _ => next.run(request).await,
    }
}

async fn restrict(mut request: Request, next: Next<'_>, identity: &Identity) -> Answer {
    let (method, uri) = (request.method().clone(), request.uri().clone());
    let grant = &identity.grant;
    let judged = async {
        let found = admit(grant, method.as_str(), uri.path())?;
        Judge { next, grant }.request(&mut request, found).await?;
        Ok::<_, Stop>(found.rule)
    };
    match judged.await {
        Ok(rule) => {
            let changed = request.extensions_mut().remove::<Changed>();
            let mut response = next.run(request).await.into_response();
            if let Some(changed) = changed {
                response.extensions_mut().insert(changed);
            }
            responses::filter(response, rule, grant, next).await
        }
        Err(Stop::Denied(denied)) => {
            Err(Error::forbidden(denied.message(identity, method.as_str(), uri.path())).into())
        }
        Err(Stop::Concealed(error)) => {
            let mut response = Failure(error).into_response();
            response.extensions_mut().insert(Concealed);
            Ok(response)
        }
        Err(Stop::Failed(error)) => Err(error.into()),
    }
}

#[derive(Clone, Copy)]
struct Judge<'a> {
    next: Next<'a>,
    grant: &'a Grant,
}

impl Judge<'_> {
    async fn request(self, request: &mut Request, found: Match<'_>) -> Result<(), Stop> {
        let rule = found.rule;
        if rule.reply == Reply::Processes {
            // The options of `ps` can show the environment.
            set_target(request, &rule.path(found.object), None)?;
        }
        if rule.reply == Reply::Events {
            responses::set_event_filters(request, self.grant)?;
        }
        if rule.reply == Reply::Records {
            View(self.grant).record_name(Params::of(request.uri()).get("name"))?;
        }
        let subject = match (rule.check, Subject::of(rule.kind)) {
            (Check::InStack, _) => return queries::in_stack(request, found, self.grant),
            (Check::Build, _) => return queries::build(request, found, self.grant),
            (Check::Verify, _) => return specs::verify(request).await,
            (Check::Plan, _) => return self.plan(request).await,
            (Check::None | Check::AllStacks, _) => return Ok(()),
            (Check::Visible | Check::Owned, _) if !is_limited(self.grant) => return Ok(()),
            (_, None) => return Err(Error::system("the route's rule has no kind of object").into()),
            (Check::Create, Some(subject)) => return self.create(request, subject).await,
            (_, Some(subject)) => subject,
        };
        let object = self.object(subject, found).await?;
        if let Some(id) = subject.id(&object) {
            let query = request.uri().query().map(str::to_owned);
            set_target(request, &rule.path(&escaped(id)), query.as_deref())?;
        }
        match (rule.check, rule.action) {
            (Check::Update, _) => self.update(request, subject, object).await,
            (Check::Enter, "exec") => specs::exec(request).await,
            _ => Ok(()),
        }
    }

    /// Looks up the object in the path, and checks that the user may reach it.
    async fn object(self, subject: Subject, found: Match<'_>) -> Result<Value, Stop> {
        let missing = || Error::not_found(subject.not_found(&found.name()));
        let object: Value = self.find(subject, found.object).await?.ok_or_else(missing)?;
        let exec = (subject == Subject::Exec).then(|| typed::<ExecInspect>(&object));
        let exec = exec.transpose()?;
        let container = match &exec {
            Some(exec) => {
                let container = self
                    .find(Subject::Container, &escaped(&exec.container_id))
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
            confine::check_container(&typed(owner)?)?;
            exec.iter().try_for_each(confine::check_process)?;
        }
        Ok(object)
    }

    /// None also for an invalid or ambiguous reference, whose message could name other stacks' objects.
    async fn find<T: DeserializeOwned>(self, subject: Subject, object: &str) -> Result<Option<T>, Error> {
        match lookup::fetch(self.next, &subject.path(object)).await {
            Err(error) if matches!(error.class, Class::NotFound | Class::InvalidParameter) => Ok(None),
            result => result.map(Some),
        }
    }
}

fn typed<T: DeserializeOwned>(object: &Value) -> Result<T, Error> {
    T::deserialize(object).map_err(Error::internal)
}

fn set_target(request: &mut Request, path: &str, query: Option<&str>) -> Result<(), Error> {
    let target = query.map_or_else(|| path.to_owned(), |query| format!("{path}?{query}"));
    *request.uri_mut() = target.parse().map_err(Error::internal)?;
    Ok(())
}
