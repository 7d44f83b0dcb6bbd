//! A route's rule, and how a request finds it.

use crate::redact::Shape;
use crate::table::RULES;
use percent_encoding::percent_decode_str;
use shoal_api_types::access::Role;
use std::borrow::Cow;

pub struct Rule {
    pub method: &'static str,
    /// `{name}` is one segment of the path. `{*name}` is one or more. The first parameter names the object.
    pub pattern: &'static str,
    /// The kind of object, such as `service`.
    pub kind: &'static str,
    /// A verb, such as `update`.
    pub action: &'static str,
    /// The least role that may use the route.
    pub role: Role,
    /// Whether a successful request is recorded: changes, exec, attach, copy, and reads of tokens or contents.
    pub audited: bool,
    pub check: Check,
    pub reply: Reply,
    /// The fields that may be shown, unless the reply is opaque or a stream of events.
    pub(crate) shape: &'static Shape,
    pub server: Server,
    /// Whether a node with access to this node's engine may call the route. Never so for membership, builds or plugins.
    pub for_nodes: bool,
    /// For the manual: the names of the query's parameters, separated by spaces.
    pub query: &'static str,
    /// For the manual; empty for Docker's routes.
    pub purpose: &'static str,
}

/// The node that runs a route's handler. Other nodes forward the request to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Server {
    /// The node that the client called, or the one that has the container in the path.
    Node,
    Leader,
    /// As `Leader`, but a host that is in no swarm serves the route itself.
    LeaderOrHost,
    /// Any manager.
    Manager,
}

/// The check of a request beyond its role. An admin passes all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Check {
    None,
    /// The response covers all stacks and cannot be filtered, so the user must not be limited to some.
    AllStacks,
    /// The object is in one of the user's stacks, or shared with one.
    Visible,
    /// The object is in one of the user's stacks.
    Owned,
    /// As `Owned`; the user may exec, and the container has no access to its host.
    Enter,
    /// The body is the spec of a new object.
    Create,
    /// As `Owned`, and the body is the object's new spec.
    Update,
    /// The path's `{stack}`, or else the parameter `stack`, is one of the user's stacks.
    InStack,
    /// As `InStack`; the user may build, and the query asks for nothing of the host.
    Build,
    /// The body has the specs of services whose volumes are to be planned.
    Plan,
    /// The body names an image to check against the trust policy.
    Verify,
}

/// The form of a successful response, which decides how it is filtered and redacted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reply {
    /// Forwarded unchanged.
    Opaque,
    /// One JSON document.
    Document,
    /// A JSON array of objects that belong to stacks.
    List,
    /// A JSON object with such an array in each of these fields, which spaces separate.
    ListIn(&'static str),
    /// A JSON array of volume records.
    Records,
    /// The table of `docker top`.
    Processes,
    /// A stream with one event per line.
    Events,
}

#[derive(Debug, Clone, Copy)]
pub struct Match<'a> {
    pub rule: &'static Rule,
    /// The object's reference as it is in the path, still percent-encoded; empty if the route names none.
    pub object: &'a str,
}

impl<'a> Match<'a> {
    /// The object's reference as the handler reads it.
    pub fn name(&self) -> Cow<'a, str> {
        percent_decode_str(self.object).decode_utf8_lossy()
    }
}

/// Finds the rule for a path without a version prefix. A request without a rule is for admins only.
pub fn classify<'a>(method: &str, path: &'a str) -> Option<Match<'a>> {
    // Every request comes here, and one byte rules out most patterns.
    let initial = |path: &str| path.as_bytes().get(1).copied();
    let mut rules = RULES
        .iter()
        .filter(|rule| initial(rule.pattern) == initial(path) && rule.method == method);
    rules.find_map(|rule| rule.object_in(path).map(|object| Match { rule, object }))
}

impl std::fmt::Debug for Rule {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.method, self.pattern)
    }
}

impl Rule {
    /// The route's path for `object`, which is already percent-encoded.
    pub fn path(&self, object: &str) -> String {
        match self.parts() {
            Some((before, _, after)) => format!("{before}{object}{after}"),
            None => self.pattern.to_owned(),
        }
    }

    /// The pattern's text before its parameter, the parameter, and the text after it.
    fn parts(&self) -> Option<(&'static str, &'static str, &'static str)> {
        let (before, rest) = self.pattern.split_once('{')?;
        let (parameter, after) = rest.split_once('}')?;
        Some((before, parameter, after))
    }

    fn object_in<'a>(&self, path: &'a str) -> Option<&'a str> {
        let Some((before, parameter, after)) = self.parts() else {
            return (path == self.pattern).then_some("");
        };
        let rest = path.strip_prefix(before)?;
        let object = match parameter.starts_with('*') {
            true => strip_decoded_suffix(rest, after)?,
            false => {
                let (object, end) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
                let same = |(pattern, segment): (&str, &str)| pattern == segment || pattern.starts_with('{');
                let (patterns, segments) = (after.split('/'), end.split('/'));
                let as_long = patterns.clone().count() == segments.clone().count();
                (as_long && patterns.zip(segments).all(same)).then_some(object)?
            }
        };
        (!object.is_empty()).then_some(object)
    }
}

/// The handlers of names with slashes decode the path before they look for the verb, so `a%2Fg%65t` is `a/get`.
fn strip_decoded_suffix<'a>(text: &'a str, suffix: &str) -> Option<&'a str> {
    (suffix.len()..=3 * suffix.len()).find_map(|length| {
        let (object, end) = text.split_at_checked(text.len().checked_sub(length)?)?;
        percent_decode_str(end).eq(suffix.bytes()).then_some(object)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rule_is_found_by_its_own_path() {
        for rule in RULES {
            let path = rule.path("x");
            let found = classify(rule.method, &path).unwrap();
            assert!(std::ptr::eq(found.rule, rule), "{rule:?} is hidden by {found:?}");
        }
    }

    #[test]
    fn a_path_is_read_as_its_handler_reads_it() {
        for (method, path, expected) in [
            ("GET", "/containers/json", Some(("list", ""))),
            ("GET", "/containers/json/json", Some(("inspect", "json"))),
            ("GET", "/containers/n1%2Fweb/json", Some(("inspect", "n1/web"))),
            ("GET", "/containers/web%2Fjson", None),
            ("GET", "/containers//json", None),
            ("GET", "/containers/a/b/json", None),
            ("GET", "/images/a/b:1/json", Some(("inspect", "a/b:1"))),
            ("GET", "/images/a/json/get", Some(("save", "a/json"))),
            ("GET", "/images/a/json%2fg%65t", Some(("save", "a/json"))),
            ("GET", "/images/get", Some(("save", ""))),
            ("GET", "/volumes/n1/data", Some(("inspect", "n1/data"))),
            ("GET", "/services/", None),
            ("GET", "/v1.44/services", None),
            ("HEAD", "/services", None),
            ("get", "/services", None),
        ] {
            let found = classify(method, path).map(|found| (found.rule.action, found.name()));
            let found = found.as_ref().map(|(action, name)| (*action, &**name));
            assert_eq!(found, expected, "{method} {path}");
        }
    }

    #[test]
    fn no_route_below_admin_reaches_an_object_unchecked() {
        for rule in RULES.iter().filter(|rule| rule.role < Role::Admin) {
            let has_stack = crate::Subject::of(rule.kind).is_some();
            let is_list = matches!(rule.reply, Reply::List | Reply::ListIn(_) | Reply::Records);
            assert!(!has_stack || is_list || rule.check != Check::None, "{rule:?}");
            let needs_subject = !matches!(
                rule.check,
                Check::None | Check::AllStacks | Check::InStack | Check::Build | Check::Verify
            );
            assert!(has_stack || !needs_subject, "{rule:?}");
        }
    }
}
