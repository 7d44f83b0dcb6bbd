//! Several routes for a service, and their logins.

use super::*;
use shoal_raft_objects::ingress_entry::{LoginEntry, RouteEntry};

fn entries(w: &World, host: &str) -> Vec<RouteEntry> {
    crate::routes::entries(&w.state, host)
}

/// Each route of the host as its path and service, with the marks `!` for a guard and `:PORT`.
fn served(w: &World, host: &str) -> Vec<String> {
    let show = |entry: RouteEntry| {
        let rules = entry.rules.unwrap_or_default();
        let guard = if rules.rules.login.is_some() || rules.rules.allow.is_some() {
            "!"
        } else {
            ""
        };
        let port = rules.port.map(|port| format!(":{port}")).unwrap_or_default();
        format!("{} {}{guard}{port}", entry.path, entry.service_name)
    };
    entries(w, host).into_iter().map(show).collect()
}

fn login(w: &World, host: &str) -> Option<LoginEntry> {
    let rules = entries(w, host).remove(0).rules.unwrap();
    assert!(rules.rules.login.is_some());
    rules.login
}

fn closed(w: &World) -> Vec<String> {
    let routes = status::of(&w.state, Time::ZERO).routes.into_iter();
    routes
        .filter(|route| route.login_unavailable)
        .map(|route| route.error)
        .collect()
}

fn passwords(id: &str, user: &str) -> Secret {
    let mut secret = Secret {
        id: id.into(),
        ..Secret::default()
    };
    let line = format!("{user}:$2y$05${}", "Z".repeat(53));
    (secret.spec.annotations.name, secret.spec.data) = ("users".into(), line.into());
    secret
}

fn with_image(mut spec: ServiceSpec, image: &str) -> ServiceSpec {
    spec.task_template.container_spec.as_mut().unwrap().image = image.into();
    spec
}

fn set_new_task(w: &mut World, old: &TaskId, state: TaskState) {
    let new = w.state.tasks().iter().find(|task| task.id != *old).unwrap();
    let status = TaskStatus {
        state,
        ..TaskStatus::default()
    };
    w.write(vec![Write::Status {
        task: new.id.clone(),
        status,
    }]);
}

#[test]
fn one_plain_route_is_stored_and_sent_as_by_release_0_4() {
    let mut w = World::new();
    w.deploy(&[
        spec("m_web", "host=a path=/api port=81 tls=off protocol=h2c"),
        spec("m_new", "host=b allow=none"),
    ]);
    let stored = |name| w.state.service_named(name).unwrap().http.as_deref().unwrap();
    let earlier = json!({"stack": "m", "hosts": ["a"], "path": "/api", "tls": "off"});
    assert_eq!(json!(stored("m_web")), earlier);
    let bytes = codec::encode(&earlier).unwrap();
    assert_eq!(&codec::decode::<HttpRoutes>(&bytes).unwrap(), stored("m_web"));
    assert_eq!(
        json!(entries(&w, "a")),
        json!([{"path": "/api", "service": "m_web", "service_name": "m_web"}])
    );

    // What that release reads of any other route leads to no task.
    assert_eq!(json!(stored("m_new"))["hosts"], json!([]));
    assert_eq!(json!(entries(&w, "b"))[0]["service"], "");
    let bytes = codec::encode(stored("m_new")).unwrap();
    assert_eq!(&codec::decode::<HttpRoutes>(&bytes).unwrap(), stored("m_new"));
}

#[test]
fn each_route_is_a_claim_of_its_own() {
    let mut w = World::new();
    let labels = "host=a routes.api.path=/api,/auth routes.api.port=90 routes.www.host=www routes.www.redirect=https://a";
    w.deploy(&[spec("web", labels)]);
    assert_eq!(served(&w, "a"), ["/auth web:90", "/api web:90", "/ web"]);
    let routes = status::of(&w.state, Time::ZERO).routes;
    let shown = routes
        .iter()
        .map(|route| (&*route.url, route.port, &*route.redirect));
    let expected = [
        ("https://a", 0, ""),
        ("https://a/api", 90, ""),
        ("https://a/auth", 90, ""),
        ("https://www", 0, "https://a"),
    ];
    assert_eq!(Vec::from_iter(shown), expected);
    for (name, labels, expected) in [
        (
            "other",
            "host=b routes.r.host=a routes.r.path=/auth",
            "a/auth is routed to service web",
        ),
        ("n_web", "routes.r.host=www routes.r.path=/x", "another stack"),
        (
            "other",
            "routes.r.host=b routes.r.tls=secret:none",
            "secret none not found",
        ),
        (
            "other",
            "routes.r.host=b routes.r.auth=secret:none",
            "secret none not found",
        ),
    ] {
        let refusal = w.refusal(&spec(name, labels));
        assert!(refusal.contains(expected), "{labels}: {refusal}");
    }
    assert_eq!(w.refusal(&spec("other", "host=a exact=true")), "");
}

#[test]
fn passwords_follow_their_secret() {
    let mut w = World::new();
    let web = [spec("web", "routes.r.host=a routes.r.auth=secret:users")];
    w.deploy(&web);
    assert_eq!(login(&w, "a"), None);
    assert!(closed(&w)[0].contains("secret users not found"));
    assert!(check::uses_secret(&web[0], "Users"));

    let has_user = |w: &World, user| matches!(login(w, "a"), Some(LoginEntry::Passwords(lines)) if lines.0.starts_with(user));
    assert_eq!(
        w.write(vec![Write::Create(passwords("one", "ann").into())])
            .set
            .len(),
        1
    );
    assert!(has_user(&w, "ann") && closed(&w).is_empty());
    let current = w.state.secret(&"one".into()).unwrap();
    let changes = w.write(secret_versions::replace(
        &w.state,
        &**current,
        current.meta.version,
        passwords("two", "bob"),
    ));
    assert!(has_user(&w, "bob") && changes.set.len() == 1);
    assert!(!format!("{changes:?}{}", json!(w.state.service_named("web").unwrap().http)).contains("ZZZ"));
    let refusal = check::secret(&w.state, &passwords("three", "ann:"), Time::ZERO).unwrap_err();
    assert!(refusal.contains("line 1"), "{refusal}");
}

#[test]
fn a_login_service_is_the_stacks_own_or_shared() {
    let mut w = World::new();
    w.deploy(&[
        spec("m_a", "host=a auth=https://n_sso:90/verify?x auth-headers=User"),
        spec("m_b", "host=b auth=http://n_sso:81/verify"),
    ]);
    let missing = closed(&w);
    assert_eq!(missing.len(), 2);
    let mut sso = spec(
        "n_sso",
        "routes.r.host=login routes.r.path=/sso routes.r.port=90 routes.r.strip=true",
    );
    w.deploy(&[sso.clone()]);
    assert_eq!(
        (login(&w, "a"), login(&w, "b"), closed(&w)),
        (None, None, missing)
    );

    sso.labels.insert("shoal.shared-with".into(), "x, m".into());
    assert_eq!(w.deploy(&[sso.clone()]).set.len(), 2);
    let forward = |host| json!(login(&w, host))["Forward"].take();
    let with_tls = json!({"service": "n_sso", "port": 90, "protocol": "https", "host": null, "path": "/verify?x", "headers": ["user"]});
    let plain = json!({"service": "n_sso", "port": 81, "protocol": "http1", "host": null, "path": "/verify", "headers": []});
    assert_eq!([forward("a"), forward("b")], [with_tls, plain]);
    sso.mode = serde_json::from_value(json!({"Replicated": {"Replicas": 0}})).unwrap();
    w.deploy(&[sso]);
    assert!(closed(&w)[0].contains("n_sso is stopped"));

    // Another stack takes the name.
    w.deploy(&[spec("n_sso", ""), spec("o_fake", "host=login")]);
    assert_eq!((w.holders("login"), login(&w, "a")), (vec!["o_fake"], None));
}

#[test]
fn a_guard_begins_before_the_new_tasks_and_outlasts_the_previous_ones() {
    for (guarded, open, during, after) in [
        ("auth=secret:users", "", &["/ web!"][..], &["/ web"][..]),
        (
            "routes.r.path=/r routes.r.allow=none",
            "",
            &["/r web!", "/ web"],
            &["/ web"],
        ),
        ("allow=none", "path=/r", &["/r web!"], &["/r web"]),
    ] {
        let mut w = World::new();
        let version = |labels, image| [with_image(spec("web", &format!("host=a {labels}")), image)];
        w.deploy(&version(guarded, "v1"));
        let old = w.start("web");
        w.deploy(&version(open, "v2"));
        assert_eq!(served(&w, "a"), during);
        let routes = status::of(&w.state, Time::ZERO).routes;
        assert!(
            routes
                .iter()
                .any(|route| route.allow.is_some() || !route.login.is_empty())
        );
        set_new_task(&mut w, &old, TaskState::Ready);
        assert_eq!(served(&w, "a"), after);

        w.deploy(&version(guarded, "v3"));
        assert!(served(&w, "a")[0].ends_with('!'));
    }
}

#[test]
fn labels_alone_remove_a_guard_at_once() {
    let mut w = World::new();
    w.deploy(&[spec("web", "host=a allow=none")]);
    w.start("web");
    w.deploy(&[spec("web", "host=a")]);
    assert_eq!(
        (served(&w, "a"), w.state.tasks().len()),
        (vec!["/ web".into()], 1)
    );
}

#[test]
fn a_routes_port_changes_with_the_first_new_task() {
    let mut w = World::new();
    let version = |labels: &str| {
        let mut spec = spec("web", &format!("routes.r.host=a {labels}"));
        spec.update_config = serde_json::from_value(json!({"Order": "start-first"})).unwrap();
        [spec]
    };
    w.deploy(&version("routes.r.port=81"));
    let old = w.start("web");
    w.deploy(&version("routes.r.port=82 allow=none"));
    assert_eq!(served(&w, "a"), ["/ web!:81"]);
    set_new_task(&mut w, &old, TaskState::Running);
    assert_eq!(served(&w, "a"), ["/ web!:82"]);
}

#[test]
fn a_guarded_path_that_another_service_gives_up_is_never_open() {
    let mut w = World::new();
    w.deploy(&[spec("m_old", "host=a path=/r")]);
    w.deploy(&[spec("m_web", "host=a routes.r.path=/r routes.r.allow=none")]);
    assert_eq!(served(&w, "a"), ["/r m_old", "/ m_web"]);
    // Without the leader's step, which grants the path only afterwards.
    let proposal = Proposal {
        writes: vec![Write::Delete {
            kind: Kind::Service,
            id: "m_old".into(),
            touched: None,
        }],
        ..Proposal::default()
    };
    w.state.apply(w.state.applied() + 1, &proposal);
    assert_eq!(served(&w, "a"), ["/r m_web!", "/ m_web"]);
}

#[test]
fn ignored_protection_is_named() {
    let advice = |labels: &str, traefik: &str, is_new: bool| {
        let mut spec = spec("web", labels);
        let container = spec.task_template.container_spec.as_mut().unwrap();
        let pairs = traefik.split(' ').filter_map(|pair| pair.split_once('='));
        container
            .labels
            .extend(pairs.map(|(key, value)| (format!("traefik.http.{key}"), value.to_owned())));
        crate::advice::of(&spec, (!is_new).then_some(&spec)).join("\n")
    };
    let basic = "middlewares.m.basicAuth.users=ann:hidden routers.r.middlewares=m@docker";
    for (labels, traefik, is_new, expected) in [
        (
            "host=a.example",
            basic,
            false,
            "m.basicAuth.users, so ANYBODY can reach the service: set shoal.http.auth",
        ),
        (
            "host=a.example auth=secret:s",
            basic,
            false,
            "covers the same paths, and remove that label",
        ),
        (
            "host=a.example",
            "middlewares.m.ipwhitelist.sourcerange=::1",
            false,
            "set shoal.http.allow",
        ),
        (
            "host=a.example",
            "routers.r.middlewares=sso@file",
            false,
            "middleware sso@file: if it is a login",
        ),
        (
            "host=a.example",
            "middlewares.m.stripprefix.prefixes=/a",
            true,
            "for these are strip",
        ),
        ("host=admin.internal", "", true, "shoal.http.allow=private"),
    ] {
        let text = advice(labels, traefik, is_new);
        assert!(
            text.contains(expected) && text.lines().count() == 1 && !text.contains("hidden"),
            "{traefik}: {text}"
        );
    }
    assert_eq!(advice("host=admin.internal", "routers.r.rule=x", false), "");
    assert_eq!(advice("host=admin.internal allow=private", "", true), "");
    assert_eq!(advice("", basic, true), "");
}

#[test]
fn a_published_port_that_passes_a_guard_is_named() {
    for (labels, address, warns) in [
        ("port=80 auth=secret:s", "", true),
        ("allow=private", "", true),
        ("port=80 allow=private", "127.0.0.1:9000", true),
        ("port=80 allow=private", "127.0.0.1:8000", false),
        ("port=81 allow=private", "", false),
        ("port=80", "", false),
    ] {
        let mut spec = spec("web", &format!("host=a.example {labels}"));
        let port = shoal_raft_objects::PortConfig {
            target_port: 80,
            published_port: 8000,
            ..Default::default()
        };
        spec.endpoint_spec.get_or_insert_default().ports.push(port);
        let container = spec.task_template.container_spec.as_mut().unwrap();
        container
            .labels
            .insert("shoal.run.publish-address".into(), address.into());
        let text = crate::advice::of(&spec, Some(&spec)).join("\n");
        assert_eq!(
            text.contains("port 80 is published"),
            warns,
            "{labels} {address}: {text}"
        );
    }
}

#[test]
fn a_value_that_release_0_4_ignored_takes_no_site_down() {
    let mut w = World::new();
    w.deploy(&[spec("shop_web", "host=a.example")]);
    w.deploy(&[spec("shop_web", "host=a.example sticky=cookie")]);
    assert_eq!(w.holders("a.example"), ["shop_web"]);
    let routes = status::routes(&w.state, w.state.service_named("shop_web").unwrap(), Time::ZERO);
    assert!(routes[0].error.contains("shoal.http.sticky"), "{routes:?}");
}

#[test]
fn only_the_named_service_answers_a_login() {
    // On the guarded host, on another site's, and on its own, which a wildcard covers.
    for place in ["host=a path=/oauth2", "host=www path=/oauth2", "host=login.b.lan"] {
        let mut w = World::new();
        let admin = |name| {
            spec(
                "m_admin",
                &format!("host=a path=/administer auth=http://{name}:81/oauth2/auth"),
            )
        };
        let asked = |w: &World| json!(login(w, "a"))["Forward"]["service"].take();
        w.deploy(&[spec("m_web", "host=a,www,*.b.lan"), admin("m_login")]);
        assert_eq!(asked(&w), Value::Null);
        w.deploy(&[spec("m_login", place)]);
        assert_eq!(asked(&w), "m_login");
        w.deploy(&[spec("m_login", "host=a path=/sso")]);
        assert_eq!(asked(&w), "m_login");
        w.deploy(&[spec("m_login", ""), spec("m_sso", place)]);
        assert_eq!((asked(&w), closed(&w).len()), (Value::Null, 1));
        w.deploy(&[admin("m_sso")]);
        assert_eq!(asked(&w), "m_sso");
    }
}

#[test]
fn a_login_service_is_found_by_its_key_and_before_it_has_its_host_name() {
    let mut w = World::new();
    let asked = |w: &World| json!(login(w, "a"))["Forward"]["service"].take();
    let site = |name| spec("m_web", &format!("host=a auth=http://{name}:81/auth"));
    w.deploy(&[
        spec("m_login", "host=login"),
        spec("login", "host=other"),
        site("login"),
    ]);
    assert_eq!(asked(&w), "m_login");
    w.deploy(&[spec("m_sso", "host=login"), site("m_sso")]);
    assert_eq!((asked(&w), w.holders("login")), ("m_sso".into(), vec!["m_login"]));
}

#[test]
fn a_logins_host_name_must_be_its_services_alone() {
    for (place, host, works) in [
        ("host=a path=/oauth2", "a", false),
        ("host=www path=/oauth2", "www", false),
        ("host=login.b.lan path=/oauth2", "login.b.lan", false),
        ("host=login.b.lan", "login.b.lan", true),
    ] {
        let mut w = World::new();
        let admin = spec(
            "m_admin",
            &format!("host=a path=/administer auth=https://{host}/oauth2/auth"),
        );
        w.deploy(&[spec("m_web", "host=a,www,*.b.lan"), spec("m_login", place), admin]);
        let asked = |w: &World| json!(login(w, "a"))["Forward"]["service"].take();
        assert_eq!(asked(&w), json!(works.then_some("m_login")), "{place}");
        if works {
            w.deploy(&[spec("m_login", "")]);
            assert_eq!((asked(&w), closed(&w).len()), (Value::Null, 1));
        }
    }
}

#[test]
fn both_services_are_warned_if_a_longer_path_changes_the_hosts_tls() {
    for (root, longer, expected) in [
        ("", "tls=off", true),
        ("", "tls=internal", true),
        ("tls=internal", "tls=off", true),
        ("", "tls=acme", false),
        ("tls=off", "", false),
    ] {
        let mut w = World::new();
        w.deploy(&[
            spec("m_web", &format!("host=a.example {root}")),
            spec("m_iot", &format!("host=a.example path=/iot {longer}")),
        ]);
        for id in ["m_web", "m_iot"] {
            let text = check::warnings(&w.state, &id.into(), None).concat();
            assert_eq!(text.contains("ALL paths"), expected, "{root}, {longer}: {text}");
        }
    }
}

#[test]
fn another_clients_update_of_a_stack_keeps_guards() {
    let update = |name, old: &str, new: &str| {
        let mut new = spec(name, new);
        crate::guards::keep(&spec(name, old), &mut new).map(|warning| (new, warning.is_some()))
    };
    let forward = "host=a auth=http://sso:81/ auth-headers=User";
    let named = "host=a routes.r.path=/r routes.r.allow=none";
    let except = "host=a auth=secret:s routes.r.path=/r routes.r.auth=off";
    for (old, new, expected) in [
        (forward, "host=a", forward),
        (named, "host=a", named),
        (named, "host=a routes.r.path=/r", named),
        (except, "host=a", except),
        ("host=a allow=none sticky=true", "host=b", "host=b allow=none"),
        (forward, "host=a auth=off", "host=a auth=off"),
        (forward, "", ""),
        ("host=a auth=off allow=all", "host=a", "host=a"),
        ("host=a auth=basic", "host=a", "host=a"),
    ] {
        let expected = (spec("m_web", expected), expected != new);
        assert_eq!(update("m_web", old, new), Ok(expected), "{old} to {new}");
    }
    assert!(
        update("m_web", named, "host=b")
            .unwrap_err()
            .contains("routes.r.allow")
    );
    assert_eq!(
        update("web", forward, "host=a"),
        Ok((spec("web", "host=a"), false))
    );
    let mut own = spec("m_web", "host=a");
    own.labels.insert(labels::STACK_REVISION.into(), "2/1".into());
    assert_eq!(crate::guards::keep(&spec("m_web", forward), &mut own), Ok(None));
}

#[test]
fn another_clients_update_keeps_the_routes_that_it_cannot_read() {
    let marked = |routes| {
        let mut spec = spec("m_web", routes);
        spec.labels.insert(labels::STACK_OWN_ROUTES.into(), "true".into());
        spec
    };
    let old = marked("host=a port=81 routes.r.path=/r");
    for (mut new, expected) in [
        (spec("m_web", ""), old.clone()),
        (spec("m_web", "host=b"), spec("m_web", "host=b")),
        // As after `service update --label-rm`.
        (marked(""), marked("")),
    ] {
        let warning = crate::guards::keep(&old, &mut new).unwrap();
        assert_eq!((warning.is_some(), new), (expected == old, expected));
    }
}

#[test]
fn a_version_that_ends_a_guard_says_so() {
    let named = "host=a routes.r.path=/r routes.r.allow=none";
    let moved = "host=a routes.r.path=/moved routes.r.allow=none";
    for (old, new, expected) in [
        (
            "host=a auth=secret:s",
            "host=a allow=none",
            Some("a/ by shoal.http.auth"),
        ),
        (
            "host=a,b allow=none",
            "host=a,b",
            Some("a/ and other routes by shoal.http.allow"),
        ),
        (named, "host=a", Some("a/r ")),
        (named, &format!("{named} routes.r.exact=true"), Some("a/r ")),
        (
            "host=a allow=none",
            "host=a allow=none routes.r.path=/r routes.r.allow=all",
            Some("a/r "),
        ),
        ("host=a.b.lan allow=none", "host=*.b.lan", Some("a.b.lan/ ")),
        (named, "host=a allow=private", None),
        (named, "host=b", None),
        (moved, "host=a", None),
    ] {
        let mut w = World::new();
        w.deploy(&[
            spec("m_web", new),
            spec("m_other", "host=a path=/moved allow=none"),
        ]);
        let text = check::warnings(&w.state, &"m_web".into(), Some(&spec("m_web", old))).concat();
        let phrase = format!("ends the protection of {}", expected.unwrap_or_default());
        assert_eq!(
            text.contains(&phrase),
            expected.is_some(),
            "{old} to {new}: {text}"
        );
    }
}

#[test]
fn a_guard_that_another_service_or_name_passes_is_named() {
    let admin = "host=a path=/admin allow=none";
    let warnings = |old: &str, new: &str, other: &str| {
        let mut w = World::new();
        w.deploy(&[spec("m_web", new), spec("m_other", other)]);
        check::warnings(&w.state, &"m_web".into(), Some(&spec("m_web", old))).concat()
    };
    for (other, is_opened) in [
        ("host=a", true),
        ("host=a path=/admin", true),
        ("host=a allow=private", false),
        ("host=a redirect=https://b", false),
        ("host=b", false),
    ] {
        let text = warnings(admin, "", other);
        assert_eq!(
            text.contains("ends the protection of a/admin"),
            is_opened,
            "{other}: {text}"
        );
    }
    let site = "host=a routes.admin.path=/admin routes.admin.allow=none";
    for (more, is_opened) in [
        ("", true),
        ("routes.admin.host=a,b", false),
        ("routes.b.redirect=https://a", false),
        ("routes.b.port=81", false),
        ("routes.b.path=/api", false),
    ] {
        let new = format!("{site} routes.b.host=b {more}");
        let text = warnings(site, &new, "");
        assert_eq!(
            text.contains("b/admin is open, although a/admin"),
            is_opened,
            "{more}: {text}"
        );
        assert!(!warnings(&new, &new, "").contains("is open"));
    }
}

#[test]
fn a_login_that_another_stack_uses_does_not_end_unnoticed() {
    let sso = |labels, shared: &str| {
        let mut sso = spec("n_sso", labels);
        sso.labels.insert("shoal.shared-with".into(), shared.into());
        sso
    };
    let mut w = World::new();
    let refusal = |w: &World| check::removal(&w.state, w.state.service_named("n_sso").unwrap()).err();
    w.deploy(&[
        sso("host=login", "m"),
        spec("n_own", "host=b auth=http://n_sso:81/"),
    ]);
    assert_eq!(refusal(&w), None);
    w.deploy(&[spec("m_a", "host=a auth=http://n_sso:81/")]);
    assert!(refusal(&w).is_some_and(|why| why.contains("in use as the login") && !why.contains("m_a")));
    let before = w.state.clone();
    for (new, is_closed) in [
        (sso("host=other", "*"), false),
        (sso("", "m"), true),
        (sso("host=login", "x"), true),
    ] {
        w.deploy(&[new]);
        let warning = check::closed_logins(&before, &w.state, &"n_sso".into());
        assert_eq!((warning.is_some(), refusal(&w).is_none()), (is_closed, is_closed));
    }
}

#[test]
fn a_proxy_that_cannot_learn_of_a_guard_is_named() {
    let mut w = World::new();
    let [open, guarded, closed] =
        ["", "allow=private", "allow=none"].map(|more| spec("web", &format!("host=a.example {more}")));
    let warns = |w: &World, old| {
        let all = check::warnings(&w.state, &"web".into(), Some(old));
        all.iter().any(|text| text.contains("has not reached"))
    };
    let notes = |w: &World| {
        ["a", "b"].map(|id| crate::unreached::note(&w.state, w.state.node(&id.into()).unwrap()).is_some())
    };
    w.deploy(std::slice::from_ref(&closed));
    assert!(!warns(&w, &open));
    assert_eq!(notes(&w), [false, false]);

    for id in ["a", "b"] {
        let mut node = Node::clone(w.state.node(&id.into()).unwrap());
        node.status.state = NodeState::Down;
        w.write(vec![Write::Update {
            touched: node.meta.touched,
            object: node.into(),
        }]);
    }
    assert_eq!(
        [&open, &guarded, &closed].map(|old| warns(&w, old)),
        [true, true, false]
    );
    assert_eq!(notes(&w), [true, false]);
    w.deploy(std::slice::from_ref(&open));
    assert!(!warns(&w, &closed));
    assert_eq!(notes(&w), [false, false]);
}
