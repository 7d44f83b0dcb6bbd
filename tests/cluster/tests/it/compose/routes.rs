//! A deployer's Compose file with every kind of route, as a visitor sees it through the real proxy.

use super::deployer::{Client, DEPLOY};
use super::{Project, check_output};
use crate::ingress_process::{await_status, enable};
use crate::mixed_builds::earlier;
use serde_json::json;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{eventually, run, run_ok};
use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

/// The passwords `one` and `two`.
const HASHES: [&str; 2] = [
    "$2b$04$NLjMdGDbvOBkU/cWT8MuGubpJw5LZdQNI8Q/LG5GcTxirvNCHYaiC",
    "$2b$04$ECKTIeLg7akRcUblsYWce.SY.KcRbFRaiQ1LRV3x7ucuA17dm1vIa",
];

/// The second port opens late, and the deploy must wait for it.
const APP: &str = r#"
x-quick: &quick
  image: IMAGE
  stop_signal: SIGKILL
  configs: [{source: show, target: /www/cgi-bin/show, mode: 0555}]
services:
  web:
    <<: *quick
    command: >
      sh -c "mkdir /api /www/admin; seq 2000 > /www/index.html; echo inside > /www/admin/index.html; hostname > /api/task;
      httpd -p 8080 -h /www; sleep 2; exec httpd -f -p 9000 -h /api"
    deploy: {replicas: 2, update_config: {monitor: 300ms}}
    labels: {traefik.http.middlewares.old.ipallowlist.sourcerange: 10.0.0.0/8}
    x-shoal:
      http:
        host: shop.example
        port: 8080
        tls: internal
        compress: true
        headers: {x-frame-options: DENY, Last-Modified: ""}
        request-headers: {X-Site: shop}
        routes:
          api: {path: [/api, /v2], port: 9000, strip: true, sticky: true}
          admin: {path: /admin, allow: [127.0.0.1], auth: "secret:users"}
          dav: {path: /dav, exact: true, redirect: /api/task, redirect-status: 301}
          staff: {host: staff.example, auth: "http://login:8000/cgi-bin/show", auth-headers: [Remote-User]}
          crew: {host: crew.example, auth: "http://login:8000/cgi-bin/show"}
  login:
    <<: *quick
    command: httpd -f -p 8000 -h /www
    x-shoal: {http: {routes: {portal: {host: login.example, port: 8000, tls: internal}}}}
  www:
    <<: *quick
    command: sleep 999
    x-shoal: {http: {host: www.shop.example, tls: internal, redirect: "https://shop.example"}}
configs:
  show:
    content: |
      #!/bin/sh
      if env | grep -q ^HTTP_X_FORWARDED_URI && ! env | grep -q ticket=good; then printf 'Status: 401 No\r\n'; fi
      printf 'Remote-User: ann\r\nConnection: close\r\n\r\n'
      env
secrets:
  users: {file: users}
"#;

const CERTIFY: &str = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.pem -out tls.pem -subj /CN=task";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_compose_file_gets_all_kinds_of_routes() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    enable(host, json!({"AccessLog": "all"}));
    await_status(host, "serving", "");
    let ci = host.add_user("ci", &["--role", "deployer", "--stack", "shop"]);
    let shop = Client {
        project: Project::new(host, "shop", APP),
        user: &ci,
    };
    let project = &shop.project;
    let shoal = |line: &str| run(&mut project.inside(host.shoal_command(&[]), line));
    let admin = |line: &str, status, phrases: &[&str]| check_output(line, shoal(line), status, phrases);
    let set_users = |text: &str| std::fs::write(project.dir.join("users"), text).unwrap();
    let visit = |line: &str| {
        let line = format!("-sik -m 20 --http1.1 --noproxy * {line} --connect-to ::127.0.0.1:");
        String::from_utf8_lossy(&run(&mut project.inside(host.command("curl"), &line)).stdout).into_owned()
    };
    let expect = |line: &str, phrases: &[&str]| {
        let page = visit(line);
        assert!(
            phrases.iter().all(|it| page.contains(it)),
            "{line}: expected {phrases:?}: {page:.2000}"
        );
        page
    };
    let await_page = |line: &str, phrase: &str| {
        let what = format!("{line} has {phrase}");
        eventually(&what, Duration::from_secs(60), || {
            visit(line).contains(phrase).then_some(())
        });
    };

    set_users("ann:$apr1$salt$checksum");
    shop.refused(DEPLOY, "line 1 has no bcrypt hash");
    set_users(&format!("ann:{}\n", HASHES[0]));
    let output = shop.ok(DEPLOY);
    for phrase in [
        "does not apply the list of addresses in traefik.http.middlewares.old",
        "shop_web is at https://shop.example",
        "https://www.shop.example redirects to https://shop.example",
    ] {
        assert!(output.contains(phrase), "{phrase}: {output}");
    }
    for name in ["shop", "staff", "crew", "www.shop"] {
        await_page(&format!("https://{name}.example"), "HTTP/1.1");
    }

    let page = expect(
        "--compressed https://shop.example",
        &["content-encoding: gzip", "x-frame-options: DENY", "\n2000\n"],
    );
    assert!(!page.contains("last-modified"), "{page:.500}");
    expect("https://shop.example/cgi-bin/show", &["HTTP_X_SITE=shop"]);
    expect(
        "https://www.shop.example/a?b",
        &[" 308 ", "location: https://shop.example/a?b\r"],
    );
    expect("https://shop.example/dav", &[" 301 ", "location: /api/task\r"]);
    expect("https://shop.example/dav/a", &[" 404 "]);
    let task = |path| {
        expect(
            &format!("-b jar -c jar https://shop.example/{path}/task"),
            &[" 200 "],
        )
    };
    let pages = ["api", "v2", "api", "v2"].map(task);
    assert!(pages[0].contains("set-cookie: shoal-"), "{}", pages[0]);
    assert_eq!(
        BTreeSet::from_iter(pages.iter().map(|page| page.lines().last())).len(),
        1
    );

    expect("https://shop.example/admin/", &[" 401 "]);
    expect("-u ann:two https://shop.example/admin/", &[" 401 "]);
    expect("-u ann:one https://shop.example/admin/", &["inside"]);
    expect(
        "--interface 127.0.0.2 -u ann:one https://shop.example/admin/",
        &[" 403 "],
    );
    for name in ["staff", "crew"] {
        expect(&format!("https://{name}.example"), &[" 401 "]);
        expect(&format!("-b ticket=good https://{name}.example"), &["\n2000\n"]);
    }
    expect(
        "-b ticket=good -H Remote-User:eve https://staff.example/cgi-bin/show",
        &["HTTP_REMOTE_USER=ann\n"],
    );

    set_users(&format!("ann:{}\n", HASHES[1]));
    let restarted =
        project.restarted_by(|| assert!(shop.ok(DEPLOY).contains("~ secret shop_users: new passwords")));
    assert_eq!(restarted, [""; 0]);
    await_page("-u ann:two https://shop.example/admin/", "inside");
    expect("-u ann:one https://shop.example/admin/", &[" 401 "]);
    admin("secret rm shop_users", 1, &["in use"]);
    admin("secret create admins users", 0, &[]);
    shop.refused(
        "service update -d --label-add shoal.http.auth=secret:admins shop_web",
        "not in the user's stacks",
    );
    admin(
        "ingress status",
        0,
        &["allows 127.0.0.1/32, login secret:shop_users"],
    );
    for line in [
        "ingress status --format json",
        "ingress logs",
        "service explain shop_web",
        "service inspect shop_web",
        "secret inspect shop_users",
        "stack history --diff shop",
    ] {
        let shown = run_ok(&mut project.inside(host.shoal_command(&[]), line));
        assert!(!shown.contains("$2b$"), "{line}: {shown}");
    }

    admin("service rm shop_login", 0, &[]);
    await_page("-b ticket=good https://staff.example", " 503 ");
    eventually("a problem", Duration::from_secs(60), || {
        String::from_utf8_lossy(&shoal("status").stdout)
            .contains("admits nobody")
            .then_some(())
    });

    run_ok(Command::new("sh").args(["-c", CERTIFY]).current_dir(&project.dir));
    let create = format!(
        "service create -d --no-resolve-image --name tls --stop-signal KILL --mount type=bind,src=/,dst=/host,readonly \
         -l shoal.http.host=tls.internal -l shoal.http.protocol=https -l shoal.http.port=443 \
         {IMAGE} chroot /host openssl s_server -accept 443 -www -cert {}/tls.pem",
        project.dir.display()
    );
    admin(&create, 0, &["shoal.http.allow=private"]);
    await_page("https://tls.internal", "s_server");

    let create = format!(
        "service create -d --no-resolve-image --name plain --stop-signal KILL -l shoal.http.host=plain.internal \
         -l shoal.http.port=80 -l shoal.update.progress-deadline=8s {IMAGE} httpd -f"
    );
    admin(&create, 0, &[]);
    await_page("https://plain.internal", " 404 ");
    admin(
        "service update --label-add shoal.http.protocol=https plain",
        1,
        &["no TLS handshake"],
    );
    await_page("https://plain.internal", " 404 ");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn docker_stack_deploy_keeps_a_guard() {
    const SPLIT: &str = r#"
version: "3.8"
services:
  web:
    image: IMAGE
    command: httpd -f -p 80
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 300ms}, labels: {shoal.http.host: a.lan}}
    x-shoal: {http: {allow: none}}
"#;
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let app = Project::new(host, "app", SPLIT);
    let is_guarded = || {
        app.docker("service inspect -f {{.Spec.Labels}} app_web")
            .contains("allow:none")
    };
    app.expect(super::DEPLOY, 0, &["without that protection"]);
    for _ in 0..2 {
        let line = "stack deploy --resolve-image never -c compose.yaml app";
        let output = run(&mut app.inside(host.docker_command(&[]), line));
        check_output(line, output, 0, &["(shoal.http.allow)"]);
        assert!(is_guarded());
    }
    let line = "service update -d --label-rm shoal.http.allow app_web";
    let output = run(&mut app.inside(host.shoal_command(&[]), line));
    check_output(line, output, 0, &["ends the protection of a.lan/"]);
    assert!(!is_guarded());
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn no_return_or_removal_opens_or_closes_a_site_silently() {
    let service = |name: &str, command: &str, deploy: &str, http: &str| {
        format!(
            "  {name}: {{image: IMAGE, command: {command}, stop_signal: SIGKILL, x-shoal: {{http: {{port: 80, {http}}}}}, \
             deploy: {{update_config: {{monitor: 300ms{deploy}}}, labels: {{shoal.shared-with: wiki}}}}}}\n"
        )
    };
    let file = |services: &[&str]| format!("services:\n{}", services.concat());
    let web = service("web", "httpd -f", "", "host: a.lan");
    let admin = service("admin", "httpd -f", "", "host: a.lan, path: /admin, allow: none");
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let sso = Project::new(host, "sso", &file(&[&web]));
    let shoal = |line: &str, status, phrases: &[&str]| {
        check_output(
            line,
            run(&mut sso.inside(host.shoal_command(&[]), line)),
            status,
            phrases,
        )
    };
    let deploy = |services: &[&str], status, phrases: &[&str]| {
        std::fs::write(
            sso.dir.join("compose.yaml"),
            file(services).replace("IMAGE", IMAGE),
        )
        .unwrap();
        sso.expect(super::DEPLOY, status, phrases);
    };
    deploy(&[&web], 0, &[]);
    for action in ["", ", failure_action: rollback"] {
        let broken = service("web", "nothing", action, "host: a.lan, allow: none");
        deploy(&[&broken], 1, &["the protection of a.lan/ by"]);
    }
    deploy(&[&web, &admin], 0, &[]);
    shoal(
        "service rm sso_admin",
        0,
        &["its removal ends the protection of a.lan/admin"],
    );

    let guarded = service("web", "httpd -f", "", "host: b.lan, auth: 'http://sso_web:80/'");
    Project::new(host, "wiki", &file(&[&guarded])).expect(super::DEPLOY, 0, &[]);
    shoal("stack rm sso", 1, &["in use as the login"]);
    shoal("service rm sso_web", 1, &["in use as the login"]);
    shoal("stack history sso", 0, &["returned"]);
    shoal(
        "service update -d --label-rm shoal.shared-with sso_web",
        0,
        &["now admit nobody"],
    );
    shoal("stack rm sso", 0, &[]);
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_drop_no_guard_silently() {
    const GUARDED: &str = "services: {web: {image: IMAGE, x-shoal: {http: {host: a.lan, allow: none}}}}";
    let create = format!(
        "service create -d --no-resolve-image -l shoal.http.host=a.lan -l shoal.http.allow=none {IMAGE} sleep 999"
    );
    // The first one leads, and the client is this build's.
    for (builds, new, docker) in [
        ([earlier(), None], 1, (0, "invalid label shoal.http.allow")),
        (
            [None, earlier()],
            0,
            (1, "a newer version of Shoal on every node"),
        ),
    ] {
        let c = Cluster::form_of_builds(&builds);
        let host = &c.hosts[new];
        let project = Project::new(host, "shop", GUARDED);
        for line in [DEPLOY, &create] {
            check_output(
                line,
                run(&mut project.inside(host.shoal_command(&[]), line)),
                1,
                &["version"],
            );
        }
        assert_eq!(project.docker("service ls -q"), "");
        let output = run(&mut project.inside(host.docker_command(&[]), &create));
        check_output(&create, output, docker.0, &[docker.1]);
    }
}
