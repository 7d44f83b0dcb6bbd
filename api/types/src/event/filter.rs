//! Docker's filters for events, and the two additions that a client must ask for.

use super::EventMessage;
use crate::Filters;

/// The attribute that names the stack of a task, service, secret, config or swarm network.
pub const STACK: &str = "com.docker.stack.namespace";

/// A filter that selects nothing, but adds [`STACK`] to the events of scope `swarm`. Its value is ignored.
pub const WITH_STACK: &str = "with-stack";

/// Whether the client asks for task events, which Docker does not have.
pub fn wants_tasks(filters: &Filters) -> bool {
    filters.contains("task") || filters.get("type").any(|kind| kind == "task")
}

/// The event as a client with these filters gets it; None if it does not pass them.
pub fn select(event: &EventMessage, filters: &Filters) -> Option<EventMessage> {
    if event.scope != "swarm" || wants_tasks(filters) {
        return passes(event, filters).then(|| event.clone());
    }
    let mut event = event.clone();
    if !filters.contains(WITH_STACK) {
        event.actor.attributes.remove(STACK);
    }
    (event.kind != "task" && passes(&event, filters)).then_some(event)
}

/// Names and ids that a filter is compared with by their beginning, whatever the event is about: `network=web` lets an
/// event of container `web1` pass. So it is in Docker.
const BY_NAME: [&str; 10] = [
    "config",
    "container",
    "daemon",
    "network",
    "node",
    "plugin",
    "secret",
    "service",
    "task",
    "volume",
];

/// Actions with something behind a colon; a filter that names one of them makes all of the filter match by beginnings.
const WITH_DETAIL: [&str; 3] = ["exec_create", "exec_start", "health_status"];

/// Whether an event passes the filters, by Docker's rules. Keys that are no filter change nothing.
fn passes(event: &EventMessage, filters: &Filters) -> bool {
    let attribute = |key: &str| event.actor.attributes.get(key).map(String::as_str);
    let id = event.actor.id.as_str();
    let name = attribute("name").unwrap_or_default();
    let named = |key: &str| {
        let of_task = match (event.kind.as_str(), key) {
            ("task", "service") => attribute("service.id"),
            _ => None,
        };
        let mut texts = [id, name].into_iter().chain(of_task);
        texts.any(|text| filters.matches_prefix(key, text))
    };
    let by_event = if filters.get("event").any(|wanted| WITH_DETAIL.contains(&wanted)) {
        filters.matches_prefix("event", &event.action)
    } else {
        filters.matches("event", &event.action)
    };
    let image = if event.kind == "image" {
        name
    } else {
        attribute("image").unwrap_or_default()
    };
    by_event
        && filters.matches("type", &event.kind)
        && filters.matches("scope", &event.scope)
        && filters.matches_labels("label", attribute)
        && BY_NAME.into_iter().all(named)
        && [id, image, without_tag(id), without_tag(image)]
            .into_iter()
            .any(|text| filters.matches("image", text))
}

/// `registry:5000/name:tag@digest` without tag and digest.
fn without_tag(image: &str) -> &str {
    let image = image.split('@').next().unwrap_or_default();
    match image.rsplit_once(':') {
        Some((name, tag)) if !tag.contains('/') => name,
        _ => image,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::EventActor;

    fn event(scope: &str, kind: &str, action: &str, attributes: &[(&str, &str)]) -> EventMessage {
        EventMessage {
            scope: scope.into(),
            kind: kind.into(),
            action: action.into(),
            actor: EventActor {
                id: "abcdef".into(),
                attributes: attributes
                    .iter()
                    .map(|(key, value)| (*key, value.to_string()))
                    .collect(),
            },
            ..EventMessage::default()
        }
    }

    fn filters(pairs: &[(&str, &str)]) -> Filters {
        let mut filters = Filters::new();
        for (key, value) in pairs {
            filters.add(key, *value);
        }
        filters
    }

    #[test]
    fn tasks_are_sent_only_on_request() {
        let task = event(
            "swarm",
            "task",
            "update",
            &[("name", "web.1.abcdef"), ("service.id", "s123")],
        );
        let passes = |pairs: &[(&str, &str)]| select(&task, &filters(pairs)).is_some();
        assert!(!passes(&[]) && !passes(&[("scope", "swarm")]) && !passes(&[("service", "web")]));
        assert!(passes(&[("type", "task")]) && passes(&[("task", "abc")]) && !passes(&[("task", "xyz")]));
        for (service, expected) in [("web", true), ("s12", true), ("db", false)] {
            assert_eq!(
                passes(&[("type", "task"), ("service", service)]),
                expected,
                "{service}"
            );
        }
    }

    #[test]
    fn the_stack_is_shown_only_on_request() {
        let service = event("swarm", "service", "create", &[("name", "web"), (STACK, "shop")]);
        let shown = |pairs: &[(&str, &str)]| {
            select(&service, &filters(pairs)).map(|event| event.actor.attributes.contains_key(STACK))
        };
        assert_eq!(shown(&[]), Some(false));
        assert_eq!(shown(&[("label", STACK)]), None);
        assert_eq!(shown(&[(WITH_STACK, "true")]), Some(true));
        assert_eq!(shown(&[("type", "service"), ("type", "task")]), Some(true));
    }

    #[test]
    fn filters_select() {
        let attributes = [("name", "web"), ("image", "busybox"), ("tier", "front")];
        let event = event("local", "container", "health_status: healthy", &attributes);
        let passes = |key: &str, value: &str| select(&event, &filters(&[(key, value)])).is_some();
        for (key, value, expected) in [
            ("container", "web", true),
            ("container", "abc", true),
            ("container", "other", false),
            ("image", "busybox", true),
            ("event", "health_status", true),
            ("event", "start", false),
            ("type", "container", true),
            ("type", "image", false),
            ("label", "tier=front", true),
            ("label", "tier=back", false),
            ("image", "busy", false),
            ("container", "we", true),
            // Docker compares these with whatever the event is about.
            ("network", "abc", true),
            ("network", "xyz", false),
            ("volume", "web", true),
            ("no-such-filter", "x", true),
        ] {
            assert_eq!(passes(key, value), expected, "{key}={value}");
        }
    }
}
