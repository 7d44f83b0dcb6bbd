//! The oldest and the newest clients that packages offer. `tests/run full` fetches them: `SHOAL_TEST_CLIENTS` has a folder for
//! each set, with the programs `docker`, `docker-buildx` and `docker-compose`.

use super::Client;
use crate::examples::Examples;
use shoal_tests_conformance::Engine;
use shoal_tests_harness::run_ok;
use std::fs;
use std::path::Path;
use std::process::Command;

fn client<'a>(engine: &'a Engine, set: &str, files: &[(&str, &str)]) -> Client<'a> {
    let programs = Path::new(&std::env::var("SHOAL_TEST_CLIENTS").expect("the clients")).join(set);
    let mut client = Client::new(engine, files);
    client.docker = programs.join("docker").display().to_string();
    for plugin in ["docker-buildx", "docker-compose"] {
        let link = client.dir.path().join("config/cli-plugins").join(plugin);
        let _ = fs::remove_file(&link);
        std::os::unix::fs::symlink(programs.join(plugin), link).expect("a link");
    }
    for version in ["--version", "buildx version", "compose version"] {
        print!("{set}: {}", client.typed(version));
    }
    client
}

#[test]
#[ignore = "needs clients and base images from packages"]
fn old_and_new_clients_build_the_four_services() {
    let engine = Engine::ours();
    for set in ["oldest", "newest"] {
        let client = client(&engine, set, &[(".env", "")]);
        let examples = Examples::new(&engine, &client);
        examples.build_each("docker buildx build", &|folder, tag, args| {
            run_ok(
                client
                    .command(&["buildx", "build", "-t", tag, folder])
                    .args(Examples::flags(args)),
            )
        });
        client.typed("compose up --detach --build");
        examples.check("compose up --build");
    }
}

#[test]
#[ignore = "needs clients from packages"]
fn old_and_new_clients_get_their_outputs() {
    let engine = Engine::start();
    let files = [
        (
            "Dockerfile",
            "FROM IMAGE\nCOPY Dockerfile /\nCMD [\"sleep\", \"600\"]\n",
        ),
        (
            "compose.yaml",
            "services:\n  web:\n    build: .\n    stop_signal: SIGKILL\n",
        ),
    ];
    for set in ["oldest", "newest"] {
        let client = client(&engine, set, &files);
        for build in ["build", "buildx build --load"] {
            let mut command = client.command(&build.split(' ').collect::<Vec<_>>());
            let id = run_ok(command.args(["-q", "."]).env("DOCKER_BUILDKIT", "1"));
            client.typed(&format!("run --rm {id} test -f /Dockerfile"));
        }
        let said =
            client.typed("buildx build -o out --build-context other=. --cache-to type=local,dest=../cache .");
        assert!(
            client.path("out/Dockerfile").exists() && !said.contains("WARN"),
            "{said}"
        );
        let up = || {
            let said = client.typed("compose up -d --build");
            assert!(!said.contains("no effect"), "{said}");
            client.typed("compose ps -q")
        };
        assert_eq!(up(), up(), "an unchanged service keeps its container");
        client.typed("compose down --rmi all");
    }
}

#[test]
#[ignore = "needs clients from packages"]
fn the_newest_clients_get_remote_contexts_and_refused_policies() {
    let engine = Engine::ours();
    let files = [
        ("Dockerfile", "FROM scratch\nCOPY word /\n"),
        ("word", "archived"),
        (
            "compose.yaml",
            "services:\n  web:\n    build: {context: ., provenance: true}\n",
        ),
    ];
    let client = client(&engine, "newest", &files);
    client.typed("compose build");
    client.typed("image inspect app-web");

    let server = engine.files(&client.path(""));
    let url = format!("http://127.0.0.1:{}", server.port);
    let pack = |files: &str| {
        run_ok(
            Command::new("tar")
                .current_dir(client.path(""))
                .arg("-czf")
                .args(files.split(' ')),
        )
    };
    pack("plain.tgz Dockerfile word");
    client.typed(&format!("build -o out {url}/plain.tgz"));
    assert_eq!(client.read("out/word"), "archived");

    client.write(
        "Dockerfile.rego",
        "package docker\ndecision := {\"allow\": false}\n",
    );
    client.write(".dockerignore", "*.rego\n");
    pack("denied.tgz Dockerfile Dockerfile.rego .dockerignore word");
    client.refuses("build .", "cannot be enforced");
    client.refuses(&format!("build {url}/denied.tgz"), "cannot be enforced");
    client.typed("build --policy disabled=true .");
}
