//! A node's backup jobs with the real restic, without the scheduler.

mod busy_disk;
mod faults;

use serde_json::{Value, json};
use shoal_tests_cluster::IMAGE;
use shoal_tests_harness::{Host, Tool, World, busybox_tar, require, run_ok};
use std::process::Command;

const PASSWORD: &str = "canary-password";
const FILL: &str = "cd /data; echo one > file; ln file link; ln -s file symlink; mkfifo fifo; mkdir empty; truncate -s 8M sparse; \
    chown 7:8 . file; chmod 2750 .; touch -d 2020-01-01 file";
const DESCRIBE: &str = "cat file; stat -c '%N %F %u:%g %a %h %Y' . *; [ $(stat -c %b sparse) -lt 99 ]";

/// A host whose container `app` has the volume `data`, and a repository.
struct Node {
    host: Host,
    repository: Value,
}

impl Node {
    fn start(world: &mut World) -> Node {
        let mut host = world.host();
        host.install(Tool::Restic);
        // It must not reach restic.
        host.vars.push(("RESTIC_PASSWORD_COMMAND".into(), "false".into()));
        host.start();
        host.docker_ok(&["import", busybox_tar().to_str().unwrap(), IMAGE]);
        host.docker_ok(&["volume", "create", "--label=kept=yes", "data"]);
        host.docker_ok(&[
            "run",
            "-d",
            "--init",
            "--name=app",
            "--network=none",
            "-vdata:/data",
            IMAGE,
            "sleep",
            "9999",
        ]);
        let repository = json!({"Location": world.dir().join("target"), "Name": "cluster", "Password": PASSWORD, "MayInit": true});
        let node = Node { host, repository };
        node.exec(FILL);
        node
    }

    fn exec(&self, script: &str) -> String {
        self.host.docker_ok(&["exec", "app", "sh", "-ec", script])
    }

    /// `changes` replace fields of the repository.
    fn request(&self, operation: Value, changes: Value) -> Command {
        let mut repository = self.repository.as_object().unwrap().clone();
        repository.extend(changes.as_object().cloned().unwrap_or_default());
        let job = json!({"Repository": repository, "Operation": operation}).to_string();
        let mut command = Command::new("curl");
        command.args([
            "-sS",
            "--noproxy",
            "*",
            "-m",
            "240",
            "-d",
            &job,
            "http://localhost/shoal/backup-jobs",
        ]);
        command.arg("--unix-socket").arg(self.host.socket());
        command
    }

    /// Returns the report's snapshots.
    #[track_caller]
    fn run(&self, operation: Value) -> Vec<Value> {
        let text = run_ok(&mut self.request(operation, Value::Null));
        let result: Value = serde_json::from_str(&text).unwrap();
        result["Ok"]["Snapshots"].as_array().expect(&text).clone()
    }

    #[track_caller]
    fn fails(&self, operation: Value, changes: Value, kind: &str, phrase: &str) {
        let began = std::time::Instant::now();
        let text = run_ok(&mut self.request(operation, changes));
        println!("{:.1?}: {text}", began.elapsed());
        assert!(
            text.contains(&format!(r#""Kind":"{kind}""#)) && text.contains(phrase),
            "expected {kind}: {phrase}"
        );
    }

    fn stock_restic(&self, args: &[&str]) -> Command {
        let mut command = self.host.command(require(Tool::Restic));
        let url = format!("{}/cluster", self.repository["Location"].as_str().unwrap());
        command
            .args(["--no-cache", "-r", &url])
            .args(args)
            .env("RESTIC_PASSWORD", PASSWORD);
        command
    }

    fn describe(&self, volume: &str) -> String {
        self.host.docker_ok(&[
            "run",
            "--rm",
            "--network=none",
            &format!("-v{volume}:/v"),
            "-w/v",
            IMAGE,
            "sh",
            "-c",
            DESCRIBE,
        ])
    }
}

fn backup() -> Value {
    json!({"Backup": {"Host": "app", "Volumes": {"data": null}, "MaxFreezeMs": 30_000}})
}

fn dump(command: &str) -> Value {
    json!({"Backup": {"Host": "app", "Dump": {"Container": "app", "Command": command}}})
}

/// Of the newest snapshot, to the volume `copy`.
fn restore(force: bool) -> Value {
    json!({"Restore": {"Snapshot": "", "Force": force, "Volumes": {"data": "copy"}}})
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn volumes_and_dumps_are_restored_whole_or_not_at_all() {
    let mut world = World::new();
    let node = Node::start(&mut world);
    node.fails(
        backup(),
        json!({"Name": "app"}),
        "target",
        "mount the target's directory",
    );
    node.fails(backup(), json!({"ReadOnly": true}), "config", "paused");
    assert!(!world.dir().join("target").exists());

    let saved = node.run(dump("echo notice >&2; seq 100000"));
    let text = run_ok(&mut node.request(json!({"ReadDump": {"Snapshot": saved[0]["Id"]}}), Value::Null));
    assert!(text.lines().eq((1..=100_000).map(|n| n.to_string())));
    node.run(backup());
    // The same size and time.
    node.exec("echo two > /data/file; touch -d 2020-01-01 /data/file");
    node.run(backup());
    node.fails(
        dump("(seq 500000; echo broken >&2; exit 3) | cat"),
        Value::Null,
        "dump",
        "code 3: broken",
    );
    node.fails(
        backup(),
        json!({"Name": "gone", "MayInit": false}),
        "damaged",
        "no repository",
    );
    node.fails(
        backup(),
        json!({"Password": "wrong"}),
        "credentials",
        "wrong recovery key",
    );

    let (original, out) = (node.describe("data"), world.dir().join("out"));
    run_ok(
        node.stock_restic(&["restore", "latest", "--sparse", "--target"])
            .arg(&out),
    );
    assert_eq!(node.describe(out.join("data").to_str().unwrap()), original);
    node.run(restore(false));
    assert_eq!(node.describe("copy"), original);
    assert_eq!(
        node.host
            .docker_ok(&["volume", "inspect", "-f", "{{.Labels.kept}}", "copy"]),
        "yes"
    );
    node.fails(restore(false), Value::Null, "not-empty", "--force");
    assert!(!node.host.log().contains(PASSWORD));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restore_omits_the_selinux_labels_of_another_host() {
    const LABEL: &str = "system_u:object_r:etc_t:s0";
    let mut world = World::new();
    let node = Node::start(&mut world);
    let out = world.dir().join("out");
    node.run(backup());
    run_ok(node.stock_restic(&["restore", "latest", "--target"]).arg(&out));
    let python = |script: String| run_ok(node.host.command("python3").args(["-c", &script]));
    python(format!(
        "import os; os.chdir({out:?}); os.setxattr('data/file', 'user.a', b'kept'); \
         os.setxattr('data/file', 'security.selinux', b'{LABEL}')"
    ));
    run_ok(
        node.stock_restic(&["backup", "--tag=volume=data,files=4", "."])
            .current_dir(&out),
    );

    node.run(restore(false));
    let copy = node
        .host
        .docker_ok(&["volume", "inspect", "-f", "{{.Mountpoint}}/file", "copy"]);
    let values = python(format!(
        "import os; print([os.getxattr({copy:?}, name) for name in os.listxattr({copy:?})])"
    ));
    assert!(values.contains("kept") && !values.contains(LABEL), "{values}");
}
