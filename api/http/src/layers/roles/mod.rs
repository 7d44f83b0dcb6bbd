//! Enforces a client's role. `node/core/access` decides; this layer looks objects up and rewrites requests and responses.
//!
//! The handler executes exactly what was judged: the path gets the judged object's id, and the body is the judged value,
//! encoded again.

mod judge;
mod planned;
mod queries;
mod responses;
mod specs;

use super::marks::{Changed, Concealed};
use super::next::{Next, Request};
use crate::params::Params;
use crate::reply::{Answer, Failure};
use axum::response::IntoResponse;
use judge::{Judge, Stop, set_target};
use shoal_api_backend::Error;
use shoal_api_types::access::{Identity, Role};
use shoal_api_types::go::percent_encode;
use shoal_node_core_access::{Check, Match, Reply, Subject, View, admit, check_removal, is_limited};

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

impl Judge<'_> {
    async fn request(self, request: &mut Request, found: Match<'_>) -> Result<(), Stop> {
        let rule = found.rule;
        if rule.reply == Reply::Processes {
            // The options of `ps` can show the environment.
            set_target(request, &rule.path(found.object), None)?;
        }
        if View(self.grant).hides_env_in_log(rule) {
            // The handler reads the first value of a parameter.
            let query = format!("hide-env=1&{}", request.uri().query().unwrap_or(""));
            set_target(request, &rule.path(found.object), Some(&query))?;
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
            set_target(request, &rule.path(&percent_encode(id)), query.as_deref())?;
        }
        match (rule.check, rule.action) {
            (Check::Update, _) => self.update(request, subject, object).await,
            (Check::Owned, "remove") if subject == Subject::Volume => {
                let records = self.volume_records().await?;
                Ok(check_removal(
                    object["Name"].as_str().unwrap_or_default(),
                    &records,
                )?)
            }
            (Check::Enter, "exec") => specs::exec(request).await,
            _ => Ok(()),
        }
    }
}
