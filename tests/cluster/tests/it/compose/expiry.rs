//! Old revisions expire with their images, files and secrets. Kept ones stay whole, and so do the users' images.

use super::{DEPLOY, Project};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, busybox_tar, eventually, run};
use std::collections::BTreeSet;
use std::fs;
use std::io::Read;
use std::process::Command;
use std::time::Duration;

/// More than the default interval of the check.
const LIMIT: Duration = Duration::from_secs(90);
const GOOD_REVISIONS: usize = 5;
const PROMPT: &str = r#"{"image-gc-spare": 2, "image-gc-every": 1}"#;

const LAYERS: &str = r#"
services:
  web:
    build: {dockerfile_inline: "FROM IMAGE\nCOPY page /page"}
    image: web:$TAG
    command: sleep 999
    stop_signal: SIGKILL
    deploy: {mode: global, update_config: {monitor: 100ms, parallelism: 0}}
"#;

const APP: &str = r#"
services:
  web:
    build: {dockerfile_inline: "FROM IMAGE\nCOPY page /page"}
    command: sh -c "echo $$(cat /page /site/index /run/secrets/token) > /seen; exec sleep 999"
    stop_signal: SIGKILL
    secrets: [token]
    volumes: ["./site:/site:ro"]
    deploy: {update_config: {monitor: 100ms}, rollback_config: {monitor: 100ms}}
secrets:
  token: {environment: APP_TOKEN}
"#;

fn ok(host: &Host, line: &str) -> String {
    host.docker_ok(&Vec::from_iter(line.split(' ')))
}

fn images(host: &Host) -> BTreeSet<String> {
    let ids = ok(host, "images -aq --no-trunc");
    ids.lines().map(str::to_owned).collect()
}

/// Of images and the build cache. Files may vanish meanwhile, which `du` reports.
fn bytes_on_disk(host: &Host) -> u64 {
    let mut du = Command::new("du");
    let output = run(du
        .args(["-scb", "images", "layers"])
        .current_dir(host.data_root()));
    let text = String::from_utf8(output.stdout).unwrap();
    text.split_whitespace().nth_back(1).unwrap().parse().unwrap()
}

/// Deploys a layer of new content from a worker, whose build cache has room for two old ones.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_hundred_deploys_take_no_more_space_than_thirty() {
    let (first, total, layer) = (30, 100, 5_000_000);
    // A layer is stored packed and unpacked.
    let (stored, slack) = (2 * layer, layer / 2);
    let cache = 2 * stored + slack;
    let config = format!(r#"{{"builder": {{"gc": {{"defaultMaxUsedSpace": {cache}}}}}}}"#);
    let c = Cluster::form_with(1, 2, &config);
    let p = Project::new(&c.hosts[1], "app", LAYERS);
    let before = Vec::from_iter(c.hosts.iter().map(|host| (images(host), bytes_on_disk(host))));
    let (mut built, mut sizes) = (Vec::new(), Vec::new());
    for round in 1..=total {
        let mut content = fs::File::open("/dev/urandom").unwrap().take(layer);
        std::io::copy(&mut content, &mut fs::File::create(p.dir.join("page")).unwrap()).unwrap();
        // Every other build loses its tag to the next one.
        fs::write(p.dir.join(".env"), format!("TAG={}", round / 2)).unwrap();
        p.expect(&format!("{DEPLOY} --quiet"), 0, &[]);
        built.push(p.docker("service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Image}} app_web"));
        if round != first && round != total {
            continue;
        }
        for (host, (own, bytes)) in c.hosts.iter().zip(&before) {
            let kept = built.iter().rev().take(GOOD_REVISIONS);
            let expected: BTreeSet<String> = kept.chain(own).cloned().collect();
            eventually("only the kept revisions' images are left", LIMIT, || {
                (images(host) == expected).then_some(())
            });
            let cache = if host.number == p.host.number { cache } else { 0 };
            let limit = bytes + GOOD_REVISIONS as u64 * stored + slack + cache;
            let on_disk = eventually("the disk has only those and the cache", LIMIT, || {
                Some(bytes_on_disk(host)).filter(|now| *now <= limit)
            });
            let size = host.api("GET", "/v1.47/system/df", None).json()["LayersSize"].as_u64();
            println!(
                "{round} deploys, host{}: images {size:?}, on disk {on_disk}",
                host.number
            );
            sizes.push(size.unwrap());
        }
    }
    let (early, late) = sizes.split_at(c.hosts.len());
    assert!(
        early.iter().zip(late).all(|(early, late)| late <= early),
        "{sizes:?}"
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_oldest_kept_revision_survives_its_builder_a_prune_and_the_sweep() {
    let mut c = Cluster::form_with(1, 1, PROMPT);
    ok(&c.hosts[0], "swarm update --task-history-limit 1");
    let p = Project::new(&c.hosts[1], "app", APP);
    fs::create_dir(p.dir.join("site")).unwrap();
    let (mut secrets, mut contents) = (Vec::new(), Vec::new());
    for n in 1..=GOOD_REVISIONS + 1 {
        fs::write(p.dir.join("page"), format!("page{n}-")).unwrap();
        fs::write(p.dir.join("site/index"), format!("index{n}-")).unwrap();
        fs::write(p.dir.join(".env"), format!("APP_TOKEN=token{n}")).unwrap();
        let earlier = images(p.host);
        p.expect(DEPLOY, 0, &[]);
        contents.push(&images(p.host) - &earlier);
        secrets.push(p.docker("secret inspect -f {{.ID}} app_token"));
    }
    assert!(contents.iter().all(|ids| ids.len() == 2), "{contents:?}");
    let kept: BTreeSet<String> = contents[1..].iter().flatten().cloned().collect();
    let await_kept = |host: &Host| {
        eventually("it has the kept revisions' images and files only", LIMIT, || {
            let has = images(host);
            (has.is_superset(&kept) && has.is_disjoint(&contents[0])).then_some(())
        });
    };
    // The leader received the uploads, and keeps them for an hour.
    await_kept(p.host);
    eventually("the leader has spare copies", LIMIT, || {
        images(&c.hosts[0]).is_superset(&kept).then_some(())
    });
    let has_secret = |id: &str| c.hosts[0].docker(&["secret", "inspect", id]).status.success();
    eventually("the first secret is deleted", LIMIT, || {
        (!has_secret(&secrets[0])).then_some(())
    });
    assert!(secrets[1..].iter().all(|id| has_secret(id)));

    c.hosts[1].crash();
    let mut added = c.world.host();
    added.start();
    let manager = &c.hosts[0];
    ok(manager, &format!("node rm --force host{}", c.hosts[1].number));
    let token = ok(manager, "swarm join-token -q worker");
    ok(
        &added,
        &format!("swarm join --token {token} {}:2377", manager.address),
    );
    await_kept(&added);
    for host in [manager, &added] {
        ok(host, "image prune -af");
        let has = images(host);
        assert!(has.is_superset(&kept) && has.is_disjoint(&contents[0]));
    }
    Project::new(manager, "app", APP).expect("rollback --timeout 3m --to 2", 0, &[]);
    let seen = [manager, &added].into_iter().filter_map(|host| {
        let running = ok(host, "ps -q --filter name=app_web");
        (!running.is_empty()).then(|| ok(host, &format!("exec {running} cat /seen")))
    });
    assert_eq!(Vec::from_iter(seen), ["page2-index2-token2"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn only_a_copy_for_services_expires_and_only_on_its_managers_word() {
    let mut c = Cluster::form_with(1, 1, PROMPT);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    let tar = busybox_tar().display().to_string();
    let archive = manager.dir().join("saved.tar").display().to_string();
    let names = ["copy", "tagged", "loaded", "earlier", "cut-off", "left"];
    let ids = names.map(|name| {
        let id = manager.docker_ok(&["import", "--change", &format!("ENV V={name}"), &tar]);
        let load = || {
            ok(manager, &format!("save -o {archive} {id}"));
            ok(worker, &format!("load -i {archive}"));
        };
        if name == "earlier" {
            load();
        }
        ok(
            manager,
            &format!("service create -d --name {name} --replicas 0 {id} true"),
        );
        eventually("the worker has a spare copy", LIMIT, || {
            images(worker).contains(&id).then_some(())
        });
        match name {
            "tagged" => drop(ok(worker, &format!("tag {id} mine"))),
            "loaded" => load(),
            "cut-off" | "left" => drop(ok(worker, &format!("create --name {name} {id} true"))),
            _ => {}
        }
        id
    });
    let present = |host: &Host| {
        let has = images(host);
        let present = names.iter().zip(&ids).filter(|(_, id)| has.contains(*id));
        Vec::from_iter(present.map(|(name, _)| *name)).join(" ")
    };
    let await_present = |host: &Host, expected: &str| {
        eventually(expected, LIMIT, || (present(host) == expected).then_some(()));
    };
    ok(manager, &format!("service rm {}", names.join(" ")));
    await_present(worker, "tagged loaded earlier cut-off left");

    c.hosts[0].kill();
    ok(&c.hosts[1], "rm cut-off");
    eventually("the worker has asked in vain", LIMIT, || {
        let log = c.hosts[1].log();
        (log.matches("could not query which images").count() > 1).then_some(())
    });
    assert_eq!(present(&c.hosts[1]), "tagged loaded earlier cut-off left");
    c.hosts[0].start();
    let worker = &c.hosts[1];
    await_present(worker, "tagged loaded earlier left");

    // As before a restore of the cluster.
    ok(worker, "swarm leave");
    ok(worker, "rm left");
    std::thread::sleep(Duration::from_secs(4));
    ok(worker, &format!("swarm init --advertise-addr {}", worker.address));
    std::thread::sleep(Duration::from_secs(4));
    assert_eq!(present(worker), "tagged loaded earlier left");
    assert_eq!(present(&c.hosts[0]), names.join(" "));
}
