//! `shoal stack` with a real Compose.

mod build_keys;
mod builds;
mod commands;
mod data;
mod deployer;
mod example;
mod expiry;
mod exposure;
mod faults;
mod grants;
mod group_move;
mod guard;
mod history;
mod hooks;
mod https;
mod migrations;
mod names;
mod networking;
mod node_volumes;
mod project_files;
mod protection;
mod published;
mod recovery;
mod revisions;
mod rollbacks;
mod routes;
mod stopping;
mod takeover;
mod terminal;
mod unchanged;
mod uploads;
mod urls;
mod verbs;

use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, require, run, run_ok};
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Output};

pub(crate) const DEPLOY: &str = "deploy --timeout 3m";

const APP: &str = r#"
x-quick: &quick
  stop_signal: SIGKILL
  deploy:
    update_config: {monitor: 300ms}
    rollback_config: {monitor: 300ms}
services:
  migrate:
    image: IMAGE
    command: sh -c "echo migrating; exit 0"
  web:
    <<: *quick
    build: {dockerfile_inline: "FROM IMAGE\nCOPY page /page"}
    command: sh -c "echo $$(cat /page /run/secrets/token /conf) $$FORMAT; exec sleep 999"
    environment: {FORMAT: "{{level}}"}
    secrets: [token]
    volumes: ["./conf:/conf:ro"]
    depends_on: {migrate: {condition: service_completed_successfully}}
  idle: {<<: *quick, image: IMAGE, command: sleep 999}
secrets:
  token: {environment: APP_TOKEN}
"#;

/// A file that `docker stack deploy` accepts too.
const CLASSIC: &str = r#"
version: "3.8"
services:
  a:
    image: shoaltest
    command: sleep 999
    stop_signal: SIGKILL
    restart: always
    environment: {A1: b, A: c}
    cap_add: [net_admin, CHOWN]
    ulimits: {nofile: 999}
    extra_hosts: ["db:10.9.9.9"]
    logging: {options: {max-size: 1m}}
    ports: ["8082:80", "8081:81"]
    volumes: ["data:/data", "/anonymous", "/dev/null:/null:ro"]
    networks: {front: {aliases: [b]}, back: }
    secrets: [s]
    configs: [c]
    deploy:
      update_config: {monitor: 300ms}
      resources: {limits: {cpus: "0.7", memory: 64M}}
networks: {front: , back: }
volumes: {data: }
secrets: {s: {file: conf}}
configs: {c: {file: conf}}
"#;

/// A project's directory, and the host on which its commands run.
pub(crate) struct Project<'a> {
    pub(crate) host: &'a Host,
    pub(crate) dir: PathBuf,
}

impl<'a> Project<'a> {
    pub(crate) fn new(host: &'a Host, name: &str, file: &str) -> Project<'a> {
        let dir = host.dir().join("projects").join(name);
        let plugins = dir.with_extension("docker").join("cli-plugins");
        fs::create_dir_all(&plugins).unwrap();
        fs::create_dir_all(&dir).unwrap();
        for (tool, plugin) in [(Tool::Compose, "docker-compose"), (Tool::Buildx, "docker-buildx")] {
            std::os::unix::fs::symlink(require(tool), plugins.join(plugin)).unwrap();
        }
        for (name, text) in [
            ("compose.yaml", file),
            ("page", "page1\n"),
            ("conf", "conf1\n"),
            (".env", "APP_TOKEN=token1-\n"),
        ] {
            fs::write(dir.join(name), text.replace("IMAGE", IMAGE)).unwrap();
        }
        Project { host, dir }
    }

    pub(crate) fn inside(&self, mut command: Command, line: &str) -> Command {
        command
            .args(line.split(' '))
            .current_dir(&self.dir)
            .env("DOCKER_CONFIG", self.dir.with_extension("docker"));
        command
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        self.inside(self.host.shoal_command(&["stack"]), line)
    }

    pub(crate) fn docker(&self, line: &str) -> String {
        run_ok(&mut self.inside(self.host.docker_command(&[]), line))
    }

    /// Runs `shoal stack LINE`, and checks its exit status and output.
    #[track_caller]
    pub(crate) fn expect(&self, line: &str, status: i32, phrases: &[&str]) {
        check_output(line, run(&mut self.command(line)), status, phrases);
    }

    pub(crate) fn await_log(&self, phrase: &str) {
        shoal_tests_harness::eventually(phrase, std::time::Duration::from_secs(30), || {
            run_ok(&mut self.command("logs")).contains(phrase).then_some(())
        });
    }

    pub(crate) fn edit(&self, name: &str, old: &str, new: &str) {
        let text = fs::read_to_string(self.dir.join(name)).unwrap();
        assert!(text.contains(old), "{name} lacks {old}");
        fs::write(self.dir.join(name), text.replace(old, new)).unwrap();
    }

    /// The services that got a new task during `work`.
    pub(crate) fn restarted_by(&self, work: impl FnOnce()) -> Vec<String> {
        let stack = self.dir.file_name().unwrap().display();
        let tasks = || self.docker(&format!("stack ps --format {{{{.Name}}}}.{{{{.ID}}}} {stack}"));
        let before = tasks();
        work();
        let new: BTreeSet<String> = tasks()
            .lines()
            .filter(|task| !before.contains(task))
            .map(|task| task.split('.').next().unwrap().into())
            .collect();
        new.into_iter().collect()
    }
}

#[track_caller]
pub(crate) fn check_output(line: &str, output: Output, status: i32, phrases: &[&str]) {
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    println!("$ shoal {line}\n{text}");
    assert_eq!(output.status.code(), Some(status), "{line}");
    for phrase in phrases {
        assert!(text.contains(phrase), "{line} did not print {phrase:?}");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_project_is_built_deployed_changed_and_removed() {
    let c = Cluster::form(1, 1);
    std::thread::scope(|scope| {
        scope.spawn(|| both_tools_manage_one_stack(&Project::new(&c.hosts[0], "classic", CLASSIC)));
        let app = Project::new(&c.hosts[1], "app", APP);
        app.expect("diff --no-build", 0, &["+ service app_web"]);
        assert_eq!(app.docker("network ls -q --filter name=app_"), "");
        app.expect(DEPLOY, 0, &["3 of 3 services changed"]);
        app.await_log("| page1 token1-conf1 {{level}}");
        only_changes_restart(&app);
        for list in ["services", "ps"] {
            assert!(!run_ok(&mut app.command(list)).contains("sha256:"), "{list}");
        }
        app.edit("compose.yaml", "  idle:", "  #idle:");
        app.edit("compose.yaml", "exit 0", "exit 7");
        let failure = [
            "non-zero exit (7)",
            "| migrating",
            "the old version keeps running",
            "- service app_idle",
            "has returned to revision 3",
        ];
        assert_eq!(
            app.restarted_by(|| app.expect(&format!("{DEPLOY} --prune"), 1, &failure)),
            ["app_idle", "app_migrate"]
        );
        app.edit("compose.yaml", "exit 7", "true");
        app.expect(&format!("{DEPLOY} --prune"), 0, &[]);
        assert_eq!(app.docker("service ls -q --filter name=app_idle"), "");
        app.expect(
            "rollback --timeout 3m",
            0,
            &["Rolling back app_web", "+ service app_idle"],
        );
        app.expect("rm app", 0, &[]);
    });
    for kind in ["service", "secret", "config", "network"] {
        assert_eq!(
            c.hosts[0].docker_ok(&[kind, "ls", "-q", "--filter", "label=com.docker.stack.namespace"]),
            ""
        );
    }
}

fn only_changes_restart(app: &Project<'_>) {
    app.edit("compose.yaml", "\nx-quick:", "\u{feff}version: '3'\nx-quick:");
    app.edit("compose.yaml", "\n", "\r\n");
    app.expect(DEPLOY, 0, &["is up to date"]);
    app.edit("page", "1", "2");
    app.edit(".env", "1", "2");
    app.expect(
        "diff --exit-code",
        2,
        &[
            "secret app_token: new content",
            "app_web: restarts",
            "Image: sha256:",
        ],
    );
    let both = ["app_migrate", "app_web"];
    assert_eq!(app.restarted_by(|| app.expect(DEPLOY, 0, &[])), both);
    app.await_log("page2 token2");
    // Both logins are "user:…" in base64. Neither may cost the rollback below.
    for login in ["dXNlcjph", "dXNlcjpi"] {
        let config = format!(r#"{{"auths": {{"https://index.docker.io/v1/": {{"auth": "{login}"}}}}}}"#);
        fs::write(app.dir.with_extension("docker").join("config.json"), config).unwrap();
        let deploy = || app.expect(&format!("{DEPLOY} --with-registry-auth"), 0, &["is up to date"]);
        assert!(app.restarted_by(deploy).is_empty());
    }
    assert_eq!(
        app.restarted_by(|| app.expect("rollback --timeout 3m", 0, &[])),
        both
    );
}

fn both_tools_manage_one_stack(classic: &Project<'_>) {
    let template = || {
        classic.docker("service inspect -f {{.Spec.TaskTemplate|json}}{{.Spec.EndpointSpec|json}} classic_a")
    };
    classic.expect(DEPLOY, 0, &[]);
    let ours = template();
    classic.docker("stack deploy --resolve-image never -c compose.yaml classic");
    assert_eq!(template(), ours);
    // That tool has removed labels such as `shoal.compose`.
    let restarted = classic.restarted_by(|| classic.expect(DEPLOY, 0, &["classic_a: no restart"]));
    assert!(restarted.is_empty());
    classic.expect("diff --exit-code", 0, &["No changes"]);
    let resolved = classic.dir.join("resolved");
    fs::write(&resolved, classic.docker("compose -p other config")).unwrap();
    let output = run_ok(
        classic
            .command("deploy --timeout 3m -c - classic")
            .stdin(fs::File::open(resolved).unwrap()),
    );
    assert!(output.ends_with("Stack classic is up to date"), "{output}");
    classic.expect("ls", 0, &["classic", "1/1"]);
    classic.expect("ps", 0, &["classic_a.1"]);
    classic.docker("stack rm classic");
}
