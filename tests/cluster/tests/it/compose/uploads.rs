//! A deploy sends only what has changed, and the image is right whatever the node has kept.

use super::Project;
use super::deployer::{Client, DEPLOY};
use super::project_files::{dial_stdio, install_ssh, over_ssh};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{eventually, run_ok};
use std::fs::{self, File};
use std::io::Read;
use std::time::Duration;

const APP: &str = r#"
x-app: &app
  stop_signal: SIGKILL
  command: sleep 999
  deploy: {update_config: {monitor: 300ms}}
services:
  web: {<<: *app, build: app, volumes: ["./site:/site:ro"]}
  jobs: {<<: *app, build: {context: app, args: {ROLE: jobs}}}
"#;
const NOISE_BYTES: u64 = 2 << 20;

fn noise() -> Vec<u8> {
    let mut noise = vec![0; 2 * NOISE_BYTES as usize];
    File::open("/dev/urandom")
        .unwrap()
        .read_exact(&mut noise)
        .unwrap();
    noise
}

/// The edited files keep their sizes and times.
fn edit_and_delete(project: &Project<'_>) {
    for folder in ["app", "site"].map(|name| project.dir.join(name)) {
        let page = folder.join("page");
        let time = page.metadata().unwrap().modified().unwrap();
        fs::write(&page, "two").unwrap();
        File::open(&page).unwrap().set_modified(time).unwrap();
        fs::remove_dir_all(folder.join("old")).unwrap();
    }
}

fn checkout(project: &Project<'_>, noise: &[u8]) {
    for (folder, noise) in ["app", "site"]
        .into_iter()
        .zip(noise.chunks(NOISE_BYTES as usize))
    {
        let folder = project.dir.join(folder);
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(folder.join("old")).unwrap();
        fs::write(folder.join("noise"), noise).unwrap();
        fs::write(folder.join("page"), "one").unwrap();
        fs::write(folder.join("old/file"), "old").unwrap();
    }
    let dockerfile = format!("FROM {IMAGE}\nCOPY . /app\nARG ROLE\nENV ROLE=$ROLE\n");
    fs::write(project.dir.join("app/Dockerfile"), dockerfile).unwrap();
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_deploy_sends_each_context_once_and_then_only_its_changes() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let add = |name, stack| host.add_user(name, &["--role", "deployer", "--stack", stack, "--allow-build"]);
    let (user, rival) = (add("ci", "shop"), add("rival", "blog"));
    let client = |user, stack| {
        let project = Project::new(host, stack, APP);
        Client { project, user }
    };
    let (shop, blog) = (client(&user, "shop"), client(&rival, "blog"));
    let noise = noise();
    checkout(&shop.project, &noise);

    // The client is on the node, so its traffic is that of the loopback device.
    let traffic = || {
        let table = run_ok(host.command("cat").arg("/proc/net/dev"));
        let counts = table.split_once("lo:").unwrap().1;
        counts.split_whitespace().next().unwrap().parse::<u64>().unwrap()
    };
    let deploy = |client: &Client<'_>| {
        let before = traffic();
        let output = client.ok(DEPLOY);
        assert!(!output.contains("note: sending"), "{output}");
        (traffic() - before) / NOISE_BYTES
    };
    let seen = || {
        let task = host.docker_ok(&["ps", "-q", "--filter", "name=shop_web"]);
        let script = "cat /app/page /site/page; find /app /site -type f | wc -l";
        host.docker_ok(&["exec", task.trim(), "sh", "-c", script])
    };
    assert_eq!((deploy(&shop), seen().trim()), (2, "oneone7"));
    assert_eq!(
        shop.project.restarted_by(|| assert_eq!(deploy(&shop), 0)),
        [""; 0]
    );

    edit_and_delete(&shop.project);
    assert_eq!((deploy(&shop), seen().trim()), (0, "twotwo5"));

    let cut = shop.post("/shoal/build-contexts?stack=shop&context=shop/app");
    assert!(cut.contains("could not read the build context"), "{cut}");
    checkout(&shop.project, &noise);
    assert_eq!((deploy(&shop), seen().trim()), (0, "oneone7"));

    checkout(&blog.project, &noise);
    assert_eq!(deploy(&blog), 2, "it has learnt what another stack has");
    let foreign = blog.post("/shoal/build-contexts?stack=shop&context=shop/app");
    assert!(foreign.contains("one of the user's stacks"), "{foreign}");

    host.docker_ok(&["builder", "prune", "-af"]);
    shop.project.edit("app/page", "one", "new");
    assert_eq!((deploy(&shop), seen().trim()), (1, "newone7"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_builder_and_a_receiving_node_get_the_right_image() {
    let c = Cluster::form(1, 1);
    let file = "services: {web: {build: app, command: sleep 999, stop_signal: SIGKILL, deploy: {mode: global, update_config: {monitor: 300ms}}}}";
    let project = Project::new(&c.hosts[0], "shop", file);
    let list = "find . -type f -exec sha256sum {} + | LC_ALL=C sort";
    let deploy = |case: &str| {
        project.expect(super::DEPLOY, 0, &[]);
        let mut shell = std::process::Command::new("sh");
        let files = run_ok(shell.args(["-c", list]).current_dir(project.dir.join("app")));
        for host in &c.hosts {
            let task = host.docker_ok(&["ps", "-q", "--filter", "name=shop_web"]);
            let seen = host.docker_ok(&["exec", "-w", "/app", task.trim(), "sh", "-c", list]);
            assert_eq!(seen.trim(), files.trim(), "{case}");
        }
    };
    checkout(&project, &noise());
    deploy("the first deploy");
    edit_and_delete(&project);
    deploy("a hidden edit and a deletion");

    // The connection ends after the first MiB.
    fs::write(project.dir.join("app/more"), noise()).unwrap();
    let cut = format!("stdbuf -o0 head -c 1M | {}", dial_stdio(project.host));
    install_ssh(project.host, &cut);
    let restarted = project.restarted_by(|| {
        let (succeeded, text) = over_ssh(&project, super::DEPLOY);
        assert!(!succeeded && text.contains("services.web.build failed"), "{text}");
    });
    assert_eq!(restarted, [""; 0]);
    deploy("after a cut upload");

    project.expect("rm shop", 0, &[]);
    let worker = &c.hosts[1];
    eventually("the worker has no image", Duration::from_secs(60), || {
        worker.docker_ok(&["image", "prune", "-af"]);
        worker
            .docker_ok(&["images", "-aq"])
            .trim()
            .is_empty()
            .then_some(())
    });
    project.docker("builder prune -af");
    project.edit("app/page", "two", "new");
    deploy("pruned bases");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn only_new_bytes_of_a_large_folder_need_confirmation() {
    let c = Cluster::form(1, 0);
    let file = r#"services: {web: {image: IMAGE, command: sleep 999, stop_signal: SIGKILL, volumes: ["./site:/site:ro"], deploy: {update_config: {monitor: 300ms}}}}"#;
    let project = Project::new(&c.hosts[0], "shop", file);
    checkout(&project, &noise());
    let large = File::create(project.dir.join("site/large")).unwrap();
    large.set_len(101 << 20).unwrap();
    project.expect(super::DEPLOY, 1, &["--allow-large-files"]);
    project.expect(&format!("{} --allow-large-files", super::DEPLOY), 0, &[]);
    project.edit("site/page", "one", "two");
    project.expect(super::DEPLOY, 0, &["Sent ./site"]);
}
