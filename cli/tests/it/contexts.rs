//! `shoal context` and the docker CLI on each other's files.

use serde_json::{Value as Json, json};
use shoal_tests_harness::{docker, run_ok};
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

const SHOAL: &str = env!("CARGO_BIN_EXE_shoal");

fn context(program: &str, home: &Path, line: &str) -> Command {
    let mut command = Command::new(program);
    command
        .env_clear()
        .envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    command
        .env("HOME", home)
        .current_dir(home)
        .arg("context")
        .args(line.split(' '));
    command
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs the docker CLI")]
fn each_client_reads_the_contexts_of_the_other() {
    let docker = docker();
    for (writer, reader) in [(SHOAL, docker.as_str()), (&docker, SHOAL)] {
        let home = tempfile::tempdir().unwrap();
        let ok = |program, line| run_ok(&mut context(program, home.path(), line));
        let request = "req -x509 -newkey ed25519 -nodes -subj /CN=test -keyout key -out cert";
        run_ok(
            Command::new("openssl")
                .args(request.split(' '))
                .current_dir(home.path()),
        );
        ok(
            writer,
            "create prod --description first --docker host=tcp://127.0.0.1:1,ca=cert,cert=cert,key=key",
        );
        ok(writer, "create lab --docker host=unix:///nowhere");
        ok(writer, "create copy --from prod");
        ok(reader, "update prod --description second");
        ok(writer, "use prod");
        ok(writer, "export prod");
        ok(reader, "import imported prod.dockercontext");
        for line in [
            "show",
            "ls",
            "ls -q",
            "ls --format {{.Name}}={{.Current}}",
            "inspect",
            "inspect lab copy imported",
        ] {
            assert_eq!(ok(writer, line), ok(reader, line), "{line}");
        }
        let key = Path::new(&ok(reader, "inspect -f {{.Storage.TLSPath}} imported")).join("docker/key.pem");
        ok(SHOAL, "update imported --docker host=tcp://127.0.0.1:2");
        assert_eq!(
            fs::read(&key).unwrap(),
            fs::read(home.path().join("key")).unwrap()
        );
        assert_eq!(key.metadata().unwrap().permissions().mode() & 0o077, 0);
        ok(reader, "rm -f prod lab copy imported missing");
        assert_eq!(ok(writer, "ls -q"), "default");
        assert!(!key.exists());
    }
}

#[test]
fn the_configuration_keeps_its_link_and_other_keys() {
    let home = tempfile::tempdir().unwrap();
    let ok = |line| run_ok(&mut context(SHOAL, home.path(), line));
    let (link, real) = (home.path().join(".docker/config.json"), home.path().join("real"));
    ok("create lab --docker host=unix:///nowhere");
    symlink("../real", &link).unwrap();
    ok("use lab");
    assert!(link.is_symlink() && real.exists());

    let mut config =
        json!({"auths": {"registry": {"auth": "eDp5"}}, "unknown": [1], "currentContext": "gone"});
    fs::write(&real, config.to_string()).unwrap();
    assert!(ok("ls").contains("context not found"));
    ok("use lab");
    config["currentContext"] = "lab".into();
    assert_eq!(
        serde_json::from_slice::<Json>(&fs::read(&real).unwrap()).unwrap(),
        config
    );

    for damaged in ["{\"auths\": ", "[]"] {
        fs::write(&real, damaged).unwrap();
        assert!(
            !context(SHOAL, home.path(), "use lab")
                .output()
                .unwrap()
                .status
                .success()
        );
        assert_eq!(fs::read_to_string(&real).unwrap(), damaged);
    }
}

#[test]
fn bad_input_changes_no_context() {
    let home = tempfile::tempdir().unwrap();
    let ok = |line| run_ok(&mut context(SHOAL, home.path(), line));
    ok("create lab --docker host=unix:///nowhere");
    ok("use lab");
    fs::write(home.path().join("text"), "text").unwrap();
    let before = ok("ls");
    for (line, reason) in [
        ("create lab", "already exists"),
        ("create default", "reserved"),
        ("create ../up", "is invalid"),
        ("create new --docker host=ftp://x", "unable to parse"),
        ("create new --docker port=1", "invalid --docker"),
        ("update lab --docker host=unix:///x,ca=text", "PEM"),
        ("use missing", "not found"),
        ("rm missing", "not found"),
        ("rm lab", "in use"),
        ("rm -f default", "cannot be removed"),
        ("export lab text", "already exists"),
        ("import new text", "tar archive"),
    ] {
        let output = context(SHOAL, home.path(), line).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && error.contains(reason),
            "{line}: {error}"
        );
    }
    assert_eq!(ok("ls"), before);
}
