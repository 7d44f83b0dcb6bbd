//! Two projects whose folders have the same name.

use super::{cluster, deploy, stack};
use shoal_node_core_compose::namesake::{check, check_service_name, with_origin};

fn project(key: &str, image: &str, host: &str, password: &str) -> String {
    format!(
        "{key}: {{image: '{image}', x-shoal: {{http: {{host: {host}, port: 80}}}}}}, \
         db: {{image: 'postgres:17', environment: {{POSTGRES_PASSWORD: {password}}}}}"
    )
}

/// After a deploy of `old` from the origin `blog`.
fn refusal(old: &str, new: &str, origin: Option<&str>, prunes: bool) -> Option<String> {
    let mut cluster = cluster();
    deploy(&mut cluster, old, usize::MAX);
    let record = with_origin(Vec::new(), Some("blog"), &[]);
    check(&stack(new), &cluster, prunes, origin, &record).map(|it| it.to_string())
}

#[test]
fn two_signs_of_another_project_are_refused_and_one_is_not() {
    let blog = project("web", "acme/blog:1", "a.lan", "one");
    for (key, image, host, password, origin, is_refused) in [
        ("web", "acme/blog:1", "b.lan", "two", None, true),
        ("web", "acme/wiki:1", "b.lan", "one", None, true),
        ("web", "acme/blog:1", "b.lan", "one", Some("wiki"), true),
        ("wiki", "acme/wiki:1", "b.lan", "two", None, true),
        ("web", "acme/blog:2", "b.lan", "one", None, false),
        ("web", "mirror.test:5000/fork/blog", "b.lan", "one", None, false),
        ("web", "p-web", "b.lan", "one", None, false),
        ("web", "acme/wiki:1", "a.lan", "two", Some("wiki"), false),
        ("web", "acme/wiki:1", "b.lan", "two", Some("blog"), false),
        ("admin", "acme/admin:1", "b.lan", "one", None, false),
    ] {
        let new = project(key, image, host, password);
        let found = refusal(&blog, &new, origin, false);
        assert_eq!(found.is_some(), is_refused, "{new}: {found:?}");
    }
    let wiki = project("wiki", "acme/wiki:1", "b.lan", "one");
    let pruned = refusal(&blog, &wiki, None, true).unwrap();
    for part in ["serves a.lan", "blog instead of wiki", "`name:`", "deploy p`"] {
        assert!(pruned.contains(part), "{pruned}");
    }
    let trial = project("web", "acme/blog:1", "blog.localhost", "dev");
    assert_eq!(refusal(&trial, &blog, None, false), None);
}

#[test]
fn a_checkout_without_an_origin_keeps_the_recorded_one() {
    let first = with_origin(vec!["0a".into()], Some("blog"), &[]);
    assert_eq!(first.len(), 2);
    assert_eq!(with_origin(vec!["0a".into()], None, &first), first);
    let second = with_origin(first.clone(), Some("wiki"), &first);
    assert!(second.len() == 2 && second != first);
}

#[test]
fn a_new_stack_is_not_named_after_a_service_of_the_deployed_one() {
    let services = project("web", "acme/blog:1", "a.lan", "one");
    let mut cluster = cluster();
    deploy(&mut cluster, &services, usize::MAX);
    let refusal = |name: &str, own: &str| {
        let mut stack = stack(&services);
        stack.name = name.into();
        check_service_name(&stack, &cluster, || Some(own.into()))
    };
    let message = refusal("web", "p").unwrap().message;
    for part in ["`shoal stack deploy p web`", "COMPOSE_PROJECT_NAME=web"] {
        assert!(message.contains(part), "{message}");
    }
    for (name, own) in [("web", "web"), ("web", "new"), ("staging", "p"), ("p", "p")] {
        assert!(refusal(name, own).is_none(), "{name} {own}");
    }
}

#[test]
fn a_changed_login_is_noted_for_the_database_and_without_its_value() {
    let services = |password: &str| {
        let environment = format!("environment: {{POSTGRES_PASSWORD: {password}}}");
        format!("web: {{image: blog, {environment}}}, db: {{image: postgres, {environment}}}")
    };
    let mut cluster = cluster();
    deploy(&mut cluster, &services("first"), usize::MAX);
    let notes = |password: &str| {
        let stack = stack(&services(password));
        let plan = shoal_node_core_compose::plan(&stack, &cluster, &[], false);
        let mut notes = Vec::from_iter(plan.findings.notes.iter().map(ToString::to_string));
        notes.retain(|note| note.contains("old login"));
        notes
    };
    assert!(notes("first").is_empty());
    let changed = notes("second");
    assert_eq!(changed.len(), 1, "{changed:?}");
    assert!(changed[0].starts_with("p_db: this deploy changes POSTGRES_PASSWORD,"));
    assert!(!changed[0].contains("first") && !changed[0].contains("second"));
}
