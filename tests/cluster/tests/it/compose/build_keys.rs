//! Shoal builds every key of `build` itself, so no result depends on Compose's version or on buildx.

use super::{DEPLOY, Project, example};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::run_ok;
use std::fs;
use std::path::Path;

const APP: &str = r#"
x-app: &app
  stop_signal: SIGKILL
  command: sh -c "cat /made; exec sleep 999"
  deploy: {update_config: {monitor: 100ms}}
services:
  web:
    <<: *app
    build:
      context: .
      target: web
      args: {WORD: argument}
      labels: {built: here}
      secrets: [token, {source: variable, target: renamed}]
      ssh: [deploy=./keys/id]
      additional_contexts: {base: "service:z-base", keys: ./keys}
      extra_hosts: ["db:10.9.9.9"]
      ulimits: {nofile: 777}
      cache_from: ["type=local,src=cache"]
      cache_to: ["type=local,dest=cache"]
  z-base:
    <<: *app
    build: {dockerfile_inline: "FROM IMAGE\nCOPY . /base\nRUN touch /made"}
  both:
    <<: *app
    build: {dockerfile_inline: "FROM scratch\nCOPY page /", platforms: [linux/amd64, linux/arm64]}
    scale: 0
secrets:
  token: {file: ./token}
  variable: {environment: APP_TOKEN}
  unused: {file: ./keys/unused}
"#;

/// Each step checks one key.
const DOCKERFILE: &str = r#"
FROM base AS web
COPY . /app
COPY --from=keys . /keys
RUN for dir in /base /app; do test -e $dir/page && ! test -e $dir/token && ! test -e $dir/keys/unused || exit 1; done
RUN test -e /keys/id.pub && ! test -e /keys/unused
RUN --mount=type=ssh,id=deploy,required test -S $SSH_AUTH_SOCK
RUN grep 10.9.9.9 /etc/hosts && test $(ulimit -n) = 777
ARG WORD
RUN --mount=type=secret,id=token --mount=type=secret,id=renamed \
    echo $WORD $(cat /run/secrets/token /run/secrets/renamed /base/page) >/made
FROM scratch
"#;

/// Removes buildx, and replaces Compose with that of a set of `SHOAL_TEST_CLIENTS`.
fn use_only_compose(p: &Project<'_>, set: Option<&str>) {
    let plugins = p.dir.with_extension("docker").join("cli-plugins");
    fs::remove_file(plugins.join("docker-buildx")).unwrap();
    if let Some(set) = set {
        let clients = std::env::var("SHOAL_TEST_CLIENTS").expect("SHOAL_TEST_CLIENTS");
        let (program, link) = (Path::new(&clients).join(set), plugins.join("docker-compose"));
        fs::remove_file(&link).unwrap();
        std::os::unix::fs::symlink(program.join("docker-compose"), link).unwrap();
    }
}

fn every_key_is_built(c: &Cluster, set: Option<&str>) {
    let p = Project::new(&c.hosts[0], "app", APP);
    use_only_compose(&p, set);
    fs::create_dir(p.dir.join("keys")).unwrap();
    let mut keygen = p.host.command("ssh-keygen");
    run_ok(
        keygen
            .args(["-qt", "ed25519", "-N", "", "-f"])
            .arg(p.dir.join("keys/id")),
    );
    for (name, text) in [
        ("Dockerfile", DOCKERFILE),
        (".dockerignore", "cache\ncompose.yaml\n!token"),
        ("token", "file-"),
        ("keys/unused", "other"),
    ] {
        fs::write(p.dir.join(name), text).unwrap();
    }
    p.expect(
        DEPLOY,
        0,
        &["secrets.token.file", "is left out of the build context"],
    );
    p.await_log("argument file-token1-page1");
    assert!(p.dir.join("cache/index.json").exists());
    assert_eq!(
        p.docker("image inspect -f {{.Config.Labels.built}} app-web"),
        "here"
    );
    assert_eq!(p.docker("secret ls -q"), "");
    p.expect("diff --exit-code", 0, &["No changes"]);

    // A named service gets the new build of its base, and a diff shows that without naming an image.
    p.edit("page", "1", "2");
    let id = p.docker("images -q app-web");
    p.expect("diff", 0, &["app_web: restarts"]);
    assert_eq!(p.docker("images -q app-web"), id);
    assert_eq!(
        p.restarted_by(|| p.expect(&format!("{DEPLOY} app web"), 0, &[])),
        ["app_web"]
    );
    p.await_log("argument file-token1-page2");

    p.edit("compose.yaml", "{environment: APP_TOKEN}", "{external: true}");
    p.expect(
        DEPLOY,
        1,
        &["services.web.build failed", "secrets.renamed", "external secret"],
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn secrets_keys_and_contexts_are_built_without_buildx() {
    every_key_is_built(&Cluster::form(1, 0), None);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_secrets_file_is_not_copied_into_an_image() {
    let c = Cluster::form(1, 0);
    let file = "
services:
  web: {build: ., secrets: [token], command: sh -c 'echo $$(ls /app) end; exec sleep 999', stop_signal: SIGKILL}
  tool: {image: IMAGE, profiles: [tools], secrets: [admin]}
secrets: {token: {file: page}, admin: {file: conf}}";
    let p = Project::new(&c.hosts[0], "app", file);
    fs::write(p.dir.join("Dockerfile"), format!("FROM {IMAGE}\nCOPY . /app")).unwrap();
    p.expect(DEPLOY, 0, &[]);
    p.await_log(" end");
    p.expect("logs", 0, &["| Dockerfile compose.yaml end"]);
}

fn deploys_with(set: &str) {
    let c = Cluster::form(1, 0);
    every_key_is_built(&c, Some(set));
    let shop = example::shop(&c.hosts[0]);
    use_only_compose(&shop, Some(set));
    shop.expect(DEPLOY, 0, &[]);
    example::order(shop.host);
}

#[test]
#[ignore = "needs the clients and the PostgreSQL image"]
fn the_oldest_compose_deploys_without_buildx() {
    deploys_with("oldest");
}

#[test]
#[ignore = "needs the clients and the PostgreSQL image"]
fn the_newest_compose_deploys_without_buildx() {
    deploys_with("newest");
}
