//! The checks that need only a route's rule, and the wording of refusals.

use crate::rule::{Check, Match, classify};
use crate::stacks::{is_limited, may_deploy};
use shoal_api_types::access::{Grant, Identity, Role};

/// The reason for a refusal, and what would be needed. It holds nothing that the user may not read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Denied(pub String);

/// Ends a command in a refusal, in place of the user's name.
pub(crate) const USER: &str = "USER";

pub type Verdict<T = ()> = Result<T, Denied>;

impl Denied {
    pub(crate) fn needs_admin(what: impl std::fmt::Display) -> Self {
        Self(format!("{what} needs the admin role"))
    }

    /// The reason, with a command in it ready to run.
    pub fn for_user(&self, user: &str) -> String {
        self.0.replace(&format!(" {USER}`"), &format!(" {user}`"))
    }

    /// The whole message for the client.
    pub fn message(&self, identity: &Identity, method: &str, path: &str) -> String {
        let action = match classify(method, path) {
            Some(found) if found.rule.check == Check::Build => "a build".to_owned(),
            Some(found) if found.object.is_empty() => format!("{} {}", found.rule.kind, found.rule.action),
            Some(found) => format!("{} {} on {:?}", found.rule.kind, found.rule.action, found.name()),
            None => format!("{method} {path}"),
        };
        let (user, role) = (&identity.user, identity.grant.role);
        format!(
            "user {user} (role {role}) is not allowed to run {action}: {}",
            self.for_user(user)
        )
    }
}

pub(crate) fn refuse_if(refused: bool, what: impl std::fmt::Display) -> Verdict {
    match refused {
        true => Err(Denied::needs_admin(what)),
        false => Ok(()),
    }
}

/// Finds the route for a user who is not an admin.
pub fn admit<'a>(grant: &Grant, method: &str, path: &'a str) -> Verdict<Match<'a>> {
    let found = classify(method, path).ok_or_else(|| Denied::needs_admin("it"))?;
    let reason = match found.rule.check {
        _ if grant.role == Role::Deployer && matches!(found.rule.pattern, "/grpc" | "/session") => {
            "`docker build` and `docker compose build` need the admin role; `shoal stack deploy` builds without them".to_owned()
        }
        _ if grant.role < found.rule.role => format!("it needs the {} role", found.rule.role),
        Check::Enter if !grant.exec => "it needs a user who was added with --exec".to_owned(),
        Check::Build if !grant.build => {
            "an admin must allow it, with `shoal user update --allow-build`; or push the image to a registry and deploy with --no-build".to_owned()
        }
        Check::AllStacks if is_limited(grant) => {
            "it covers all stacks, so it needs a user who is not limited by --stack".to_owned()
        }
        _ => return Ok(found),
    };
    Err(Denied(reason))
}

/// Checks the stack that a request names.
pub fn admit_stack(grant: &Grant, stack: &str) -> Verdict {
    match may_deploy(grant, stack) {
        true => Ok(()),
        false => Err(Denied(format!(
            "the request must name one of the user's stacks ({}), as `shoal stack deploy` does",
            grant.stacks.join(", ")
        ))),
    }
}
