//! A rollback reaches its revision past a migration and a rename.

use super::revisions::{outcomes, pages_during};
use super::{DEPLOY, Project};
use shoal_tests_cluster::Cluster;

const MIGRATED: &str = r#"
services:
  migrate:
    image: IMAGE
    command: sh -c "[ release1 = $$( (cat /d/schema; echo release1) | sort | tail -1) ] && echo release1 > /d/schema"
    volumes: ["data:/d"]
  web:
    image: IMAGE
    command: sleep 999
    labels: {app: release1}
    stop_signal: SIGKILL
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {update_config: {monitor: 300ms}, rollback_config: {monitor: 300ms}}
volumes: {data: }
"#;

const WIKI: &str = r#"
services:
  wiki:
    image: IMAGE
    command: sh -c "echo start >> /d/log; exec sleep 999"
    stop_signal: SIGKILL
    volumes: ["data:/d"]
    ports: ["8090:80"]
    deploy: {update_config: {monitor: 2s}, restart_policy: {delay: 200ms}}
volumes: {data: }
"#;

const SITE: &str = r#"
services:
  web:
    image: IMAGE
    command: sh -c "echo one > /index.html; sleep 2; exec httpd -f -p 8080"
    stop_signal: SIGKILL
    x-shoal: {http: {host: [site.lan], port: 8080, tls: "off"}}
    deploy: {update_config: {monitor: 1s}, restart_policy: {delay: 200ms}}
"#;

const PRUNE: &str = "deploy --timeout 3m --prune";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_rollback_passes_a_strict_migration_and_a_renamed_writer() {
    let c = Cluster::form(1, 0);
    std::thread::scope(|scope| {
        scope.spawn(|| past_a_migration(&Project::new(&c.hosts[0], "mig", MIGRATED)));
        scope.spawn(|| past_a_rename(&Project::new(&c.hosts[0], "doc", WIKI)));
    });
}

fn past_a_migration(p: &Project<'_>) {
    p.expect(DEPLOY, 0, &[]);
    for (old, new) in [("release1", "release2"), ("release2", "release3")] {
        p.edit("compose.yaml", old, new);
        p.expect(DEPLOY, 0, &[]);
    }
    let said = [
        "is rolled back to revision 1 and serves",
        "service run mig_migrate",
    ];
    p.expect("rollback --timeout 3m --to 1", 1, &said);
    let serving = p.docker("ps --filter name=mig_web --format {{.Labels}}");
    assert!(
        serving.contains("release1") && !serving.contains("release3"),
        "{serving}"
    );
    assert_eq!(outcomes(p), "succeeded succeeded succeeded succeeded");
    p.expect("rollback", 1, &["rolled back already"]);
}

fn past_a_rename(p: &Project<'_>) {
    p.expect(DEPLOY, 0, &[]);
    let vip = || p.docker("service inspect -f {{(index\t.Endpoint.VirtualIPs\t0).Addr}} doc_wiki");
    let first = vip();
    let rename = || {
        p.edit("compose.yaml", "  wiki:", "  pages:");
        p.edit("compose.yaml", "echo start >> /d/log; exec sleep 999", "exit 3");
    };
    rename();
    p.expect(
        &format!("{PRUNE} --keep-failed"),
        1,
        &["`shoal stack rollback doc` returns to"],
    );
    let said = ["- service doc_pages", "+ service doc_wiki"];
    p.expect("rollback --timeout 3m", 0, &said);
    let container = p.docker("ps -q --filter name=doc_wiki");
    assert_eq!(p.docker(&format!("exec {container} cat /d/log")), "start\nstart");
    assert_eq!(vip(), first);

    // The successor has data that a rollback would leave behind.
    p.edit("compose.yaml", "\"data:/d\"", "\"data:/d\", \"more:/e\"");
    p.edit("compose.yaml", "{data: }", "{data: , more: }");
    let remedy = "it has data of its own: deploy the earlier file with --prune";
    p.expect(PRUNE, 1, &["alone cannot return to revision 3", remedy]);
    p.expect("rollback", 1, &["nothing was changed", remedy]);
    std::fs::write(p.dir.join("compose.yaml"), WIKI.replace("IMAGE", super::IMAGE)).unwrap();
    p.expect(PRUNE, 0, &said);

    // Only its own image has run on the data.
    rename();
    p.expect(PRUNE, 1, &said);
    assert_ne!(p.docker("ps -q --filter name=doc_wiki"), "");
    assert_eq!(vip(), first);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_renamed_service_with_a_route_keeps_serving() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "site", SITE);
    let mut pages = pages_during(&p, || {
        p.edit("compose.yaml", "  web:", "  front:");
        p.edit("compose.yaml", "echo one", "exit 3; echo two");
        p.expect(PRUNE, 1, &["has returned to revision 1"]);
        p.edit("compose.yaml", "exit 3; ", "");
        p.expect(PRUNE, 0, &["- service site_web"]);
        p.expect("rollback --timeout 3m", 0, &["- service site_front"]);
    });
    // The route has no service between the removal and the leader's next step. A start takes 2 s, and many more visits.
    let failed: Vec<String> = pages
        .extract_if(.., |page| page != "one" && page != "two")
        .collect();
    assert!(failed.len() <= 4, "{failed:?}");
    pages.dedup();
    assert_eq!(pages, ["one", "two", "one"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_new_route_with_a_closed_port_does_not_take_down_the_others() {
    let c = Cluster::form(1, 1);
    let file = SITE.replace(
        "{monitor: 1s},",
        "{monitor: 1s, order: stop-first}, placement: {constraints: [node.role==worker]},",
    );
    let p = Project::new(&c.hosts[0], "site", &file);
    let pages = pages_during(&p, || {
        let route = "tls: \"off\", routes: {m: {path: /m, port: 9100}}}, update: {progress-deadline: 25s}}";
        p.edit("compose.yaml", "tls: \"off\"}}", route);
        p.edit("compose.yaml", "echo one", "echo two");
        p.expect(DEPLOY, 1, &["TCP port 9100", "has returned to revision 1"]);
    });
    assert!(pages.iter().any(|page| page == "two"), "{pages:?}");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_rollback_counts_although_a_service_that_it_leaves_alone_is_down() {
    let file = r#"
x-quick: &quick
  image: IMAGE
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 1s}, rollback_config: {monitor: 300ms}, restart_policy: {max_attempts: 1, delay: 100ms}}
services:
  web: {<<: *quick, command: sleep 991}
  cache: {<<: *quick, command: sh -c "while test ! -e /d/broken; do sleep 0.2; done; exit 1", volumes: ["data:/d"]}
volumes: {data: }
"#;
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "app", file);
    p.expect(DEPLOY, 0, &[]);
    p.edit("compose.yaml", "sleep 991", "sleep 992");
    p.expect(DEPLOY, 0, &[]);
    std::fs::write(
        p.docker("volume inspect -f {{.Mountpoint}} app_data") + "/broken",
        "",
    )
    .unwrap();
    let said = ["is rolled back to revision 1. No other revision would help app_cache"];
    p.expect("rollback --timeout 3m", 1, &said);
    p.edit("compose.yaml", "sleep 992", "/bin/false");
    p.expect(DEPLOY, 1, &["Rolling back app_web"]);
    let command = p.docker("service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Args}} app_web");
    assert_eq!(command, "[sleep 991]");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_rollback_to_an_image_that_no_node_has_changes_nothing() {
    let file = r#"
x-quick: &quick
  command: sleep 991
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}, rollback_config: {monitor: 300ms}, placement: {constraints: [node.role==manager]}}
services:
  api: {<<: *quick, image: IMAGE}
  web: {<<: *quick, build: {dockerfile_inline: "FROM IMAGE\nCOPY page /page"}}
"#;
    let mut c = Cluster::form(1, 1);
    let (managers, workers) = c.hosts.split_at_mut(1);
    let p = Project::new(&managers[0], "app", file);
    p.expect(DEPLOY, 0, &[]);
    let image = p.docker("inspect -f {{.Image}} app_web.1");
    let archive = p.dir.with_extension("tar").display().to_string();
    p.docker(&format!("save -o {archive} {image}"));
    p.edit("compose.yaml", "sleep 991", "sleep 992");
    p.edit("page", "1", "2");
    p.expect(DEPLOY, 0, &[]);
    workers[0].crash();
    p.docker("container prune -f");
    p.docker(&format!("rmi --force {image}"));

    let missing = format!("app_web: no node has the image {}", &image[..19]);
    let said = ["nothing was changed", &missing, "may have a copy: host2"];
    let refused = || p.expect("rollback --timeout 1m", 1, &said);
    assert_eq!(p.restarted_by(refused), [""; 0]);
    assert_eq!(outcomes(&p), "succeeded succeeded");

    p.docker(&format!("load -i {archive}"));
    p.expect("rollback --timeout 3m", 0, &["is rolled back to revision 1"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_rollback_that_fails_on_newer_data_names_the_way_back() {
    let file = r#"
services:
  db:
    image: IMAGE
    command: sh -c "test ! -e /d/upgraded && exec sleep 999"
    stop_signal: SIGKILL
    volumes: ["data:/d"]
    deploy: {update_config: {monitor: 300ms}, restart_policy: {max_attempts: 1, delay: 100ms}}
volumes: {data: }
"#;
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "store", file);
    p.expect(DEPLOY, 0, &[]);
    p.edit("compose.yaml", "test ! -e", "touch");
    p.expect(DEPLOY, 0, &[]);
    p.expect(
        "rollback --timeout 3m",
        1,
        &["`shoal stack rollback --to 2 store`"],
    );
    p.expect("rollback --timeout 3m --to 2", 0, &[]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_route_stays_with_its_owner_until_the_successor_is_ready() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "site", SITE);
    let write = |services: [(&str, &str, bool); 2]| {
        let all = services.map(|(name, command, is_routed)| {
            let own = SITE.replace("services:\n  web", &format!("  {name}"));
            let own = own.replace("echo one", command).replace("IMAGE", super::IMAGE);
            let lines = own.lines().filter(|line| is_routed || !line.contains("x-shoal"));
            Vec::from_iter(lines).join("\n")
        });
        std::fs::write(p.dir.join("compose.yaml"), format!("services:{}", all.concat())).unwrap();
    };
    let mut pages = pages_during(&p, || {
        p.edit("compose.yaml", "site.lan", "other.lan");
        p.edit("compose.yaml", "exec httpd -f -p 8080", "exec sleep 999");
        p.expect("deploy --timeout 8s", 1, &["has returned to revision 1"]);
        write([("web", "echo one", false), ("front", "exit 3; echo", true)]);
        p.expect(
            DEPLOY,
            1,
            &["The routes of site_web change once", "has returned to revision 1"],
        );
        write([("web", "echo one", false), ("front", "echo two", true)]);
        p.expect(DEPLOY, 0, &[]);
    });
    let failed = Vec::from_iter(pages.extract_if(.., |page| page != "one" && page != "two"));
    assert!(failed.len() <= 4 && pages[0] == "one", "{failed:?}");

    // The owner's new version no longer serves the route.
    write([
        ("web", "echo three", true),
        ("front", "exec httpd -f -p 9000; echo", false),
    ]);
    p.expect(
        "deploy --timeout 10s",
        1,
        &["site_front gives up its routes", "has returned"],
    );
    p.edit("compose.yaml", "monitor: 1s", "monitor: 1s, order: stop-first");
    p.expect("deploy --timeout 100s", 0, &[]);
    p.expect("diff", 0, &["No changes"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_return_replaces_a_task_that_waits_for_a_route_and_discards_the_new_config() {
    let file = r#"
services:
  api:
    image: IMAGE
    command: httpd -f
    stop_signal: SIGKILL
    configs: [setting]
    deploy: {update_config: {monitor: 300ms}, rollback_config: {monitor: 300ms}}
    # route
configs: {setting: {content: good}}
"#;
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "app", file);
    p.expect(DEPLOY, 0, &[]);
    let current = || p.docker("config inspect -f {{.ID}} app_setting");
    let good = current();
    p.edit(
        "compose.yaml",
        "# route",
        "x-shoal: {http: {host: api.lan, port: 81}}",
    );
    for content in ["good", "wrong"] {
        p.edit("compose.yaml", "good", content);
        p.expect(
            "deploy --timeout 8s",
            1,
            &["app_api: restarts", "has returned to revision 1"],
        );
        assert_eq!(p.docker("service ls --format {{.Replicas}}"), "1/1");
        assert_eq!(current(), good);
    }
}
