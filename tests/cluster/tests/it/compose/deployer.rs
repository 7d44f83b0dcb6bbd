//! A deployer deploys a real project over TLS, and reaches nothing of an admin's stack or another deployer's.

use super::Project;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{User, eventually, run};
use std::fs;
use std::time::Duration;

pub(super) const DEPLOY: &str = "stack deploy --timeout 2m";

/// `image` is the name of an image that others use. A deployer's `label` is ignored.
const APP: &str = r#"
x-quick: &quick
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}}
services:
  writer:
    <<: *quick
    build: .
    image: shared-name
    command: sh -c "cat /page /cached /site/index /seeded/first > /data/new; mv /data/new /data/all; exec sleep 999"
    volumes: ["data:/data", "./site:/site:ro", "./seeded:/seeded"]
  reader:
    <<: *quick
    image: IMAGE
    security_opt: ["label=disable"]
    command: sh -c "until cat /data/all; do sleep 0.2; done; exec sleep 999"
    volumes: ["data:/data"]
volumes: {data: }
"#;

/// Each build adds its page to the cache mount, and copies what is there.
const DOCKERFILE: &str =
    "FROM IMAGE\nCOPY page /page\nRUN --mount=type=cache,target=/c cat /page >> /c/all; cp /c/all /cached\n";

pub(super) struct Client<'a> {
    pub(super) project: Project<'a>,
    pub(super) user: &'a User,
}

impl<'a> Client<'a> {
    fn new(c: &'a Cluster, user: &'a User, stack: &str) -> Self {
        let project = Project::new(&c.hosts[1], stack, APP);
        let client = Self { project, user };
        client.write("Dockerfile", DOCKERFILE);
        client.write("page", &format!("{stack}-page,"));
        client.write("site/index", &format!("{stack}-site,"));
        client.write("seeded/first", &format!("{stack}-seed\n"));
        client
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.project.dir.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text.replace("IMAGE", IMAGE)).unwrap();
    }

    /// Runs `shoal LINE`, and returns its success and its output.
    fn shoal(&self, line: &str) -> (bool, String) {
        let command = self.user.shoal_command(self.project.host, &[]);
        let output = run(&mut self.project.inside(command, line));
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        (output.status.success(), text)
    }

    #[track_caller]
    pub(super) fn ok(&self, line: &str) -> String {
        let (succeeded, text) = self.shoal(line);
        assert!(succeeded, "{line}: {text}");
        text
    }

    #[track_caller]
    pub(super) fn refused(&self, line: &str, reason: &str) {
        let (succeeded, text) = self.shoal(line);
        assert!(
            !succeeded && text.contains(reason),
            "{line}: expected {reason:?}: {text}"
        );
    }

    fn await_output(&self, line: &str, phrase: &str) {
        eventually(phrase, Duration::from_secs(30), || {
            self.ok(line).contains(phrase).then_some(())
        });
    }

    /// Posts an empty body, and returns the response's.
    pub(super) fn post(&self, target: &str) -> String {
        let mut curl = self.user.command(self.project.host, "curl");
        curl.args(["-sS", "--noproxy", "*", "-X", "POST"]);
        for (flag, file) in [
            ("--cacert", "ca.pem"),
            ("--cert", "cert.pem"),
            ("--key", "key.pem"),
        ] {
            curl.arg(flag).arg(self.user.certificates.join(file));
        }
        shoal_tests_harness::run_ok(curl.arg(format!("https://{}:2376{target}", self.project.host.address)))
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_deployer_deploys_a_project_and_reaches_no_other() {
    let c = Cluster::form(1, 1);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    let admin = |args: &[&str]| shoal_tests_harness::run_ok(&mut manager.shoal_command(args));
    let ci = manager.add_user("ci", &["--role", "deployer", "--stack", "shop"]);
    let rival = manager.add_user(
        "rival",
        &["--role", "deployer", "--stack", "blog", "--allow-build"],
    );
    let (shop, blog) = (Client::new(&c, &ci, "shop"), Client::new(&c, &rival, "blog"));
    worker.docker_ok(&["tag", IMAGE, "shared-name"]);
    let id = |name: &str| worker.docker_ok(&["image", "inspect", "-f", "{{.Id}}", name]);

    shop.refused(DEPLOY, "--allow-build");
    admin(&["user", "update", "--allow-build", "ci"]);
    assert_eq!(
        admin(&["user", "ls", "--format", "{{.Name}} {{.Build}}"]),
        "ci yes\nrival yes"
    );
    for (client, stack) in [(&blog, "blog"), (&shop, "shop")] {
        client.ok(DEPLOY);
        client.await_output(
            "stack logs",
            &format!("| {stack}-page,{stack}-page,{stack}-site,{stack}-seed"),
        );
    }
    assert_eq!(id("shared-name"), id(IMAGE));
    assert!(shop.ok("stack diff").contains("No changes"));
    assert!(shop.ok(&format!("{DEPLOY} --no-build")).contains("is up to date"));
    let records = shop.ok("volume where");
    assert!(
        records.contains("shop_data") && !records.contains("blog"),
        "{records}"
    );

    builds_read_nothing_foreign(&shop, &id("stacks.invalid/blog/shared-name"));
    services_reach_nothing_foreign(&shop, &id("stacks.invalid/blog/shared-name"));
    admin(&["user", "update", "--allow-build=false", "ci"]);
    shop.refused("stack diff", "--allow-build");
    shop.ok("stack rm shop");
}

fn builds_read_nothing_foreign(shop: &Client<'_>, foreign: &str) {
    let host = shop.project.host;
    shop.write("Dockerfile", "FROM IMAGE\nCOPY page /admins\n");
    let mut build = shop
        .project
        .inside(host.shoal_command(&[]), "build -q -t admins .");
    shoal_tests_harness::run_ok(&mut build);
    let filters = [
        "--filter",
        "label=shoal.project-files",
        "--filter",
        "label=com.docker.stack.namespace=blog",
    ];
    let files = host.docker_ok(&[&["images", "-aq", "--no-trunc"], &filters[..]].concat());
    let files = files.lines().next().expect("the project files of blog");
    let (private, verified) = ("private to another stack", "verified certificate");
    for (instructions, reason) in [
        (format!("FROM {foreign}"), private),
        (
            "COPY --from=stacks.invalid/blog/shared-name /page /x".into(),
            private,
        ),
        (format!("RUN --mount=from={files},target=/x true"), private),
        ("FROM admins".into(), "outside of the stack"),
        ("RUN --network=host true".into(), "needs the admin role"),
        ("RUN --security=insecure true".into(), "needs the admin role"),
        // The test host's own daemon.
        (format!("ADD http://{}:2376/_ping /x", host.address), verified),
        ("ADD https://127.0.0.1:2376/_ping /x".into(), verified),
    ] {
        shop.write("Dockerfile", &format!("FROM IMAGE\n{instructions}\n"));
        shop.refused("stack diff", reason);
    }
    // Its own image is found by the file's name, and a foreign cache is left out.
    shop.write("Dockerfile", "FROM shared-name\nRUN grep shop-page /page\n");
    let text = shop.post("/build?stack=blog&version=2");
    assert!(text.contains("one of the user's stacks"), "{text}");
    shop.project.edit(
        "compose.yaml",
        "build: .",
        &format!("build: {{cache_from: [\"{foreign}\"]}}"),
    );
    let text = shop.ok(&format!("{DEPLOY} --detach"));
    assert!(text.contains(&format!("{foreign}: failed")), "{text}");
    for (build, reason) in [
        ("{network: host}", "admin role"),
        ("{privileged: true}", "only admins can build"),
    ] {
        shop.write(
            "compose.yaml",
            &APP.replace("build: .", &format!("build: {build}")),
        );
        shop.refused("stack diff", reason);
    }
    shop.write("compose.yaml", APP);
    shop.refused("build -t shared-name .", "one of the user's stacks");
    assert!(shop.post("/grpc").contains("admin role"));
}

fn services_reach_nothing_foreign(shop: &Client<'_>, foreign: &str) {
    let create = "service create -d --no-resolve-image --restart-condition none --network shop_default \
                  --label com.docker.stack.namespace=shop --name shop_spy";
    let digest = format!("sha256:{}", "1".repeat(64));
    for (options, reason) in [
        ("--mount type=bind,src=/tmp,dst=/x", "admin role"),
        ("--mount type=volume,src=blog_data,dst=/x", "must begin"),
        (
            &format!("--mount type=image,src=shoal-files:blog@{digest},dst=/x"),
            "another stack",
        ),
        (&format!("--mount type=image,src={foreign},dst=/x"), "admin role"),
        ("--label shoal.volumes.follow=blog_data", "must begin"),
        ("--label shoal.volumes.group=blog-1", "must be"),
        ("--container-label shoal.network-of=blog_writer", "must begin"),
    ] {
        shop.refused(&format!("{create} {options} {IMAGE} true"), reason);
    }
    shop.ok(&format!("{create} {foreign} cat /page"));
    shop.await_output("service ps --no-trunc shop_spy", "private to another stack");
    for target in [
        &format!("/shoal/project-files?stack=blog&digest={digest}"),
        "/shoal/stack-locks/blog?token=1",
        "/shoal/volume-records/use?name=shop_data&node=host1",
        "/shoal/volume-records/release?name=shop_data",
        "/shoal/volume-records/moves?name=shop_data",
        "/shoal/volumes/shop_data/restore",
    ] {
        let text = shop.post(target);
        assert!(text.contains("is not allowed"), "{target}: {text}");
    }
    let host_path = APP.replace("./site:/site:ro", "/tmp:/site");
    shop.write("compose.yaml", &host_path);
    shop.refused(&format!("{DEPLOY} --no-build"), "needs the admin role");
    shop.write("compose.yaml", APP);
}
