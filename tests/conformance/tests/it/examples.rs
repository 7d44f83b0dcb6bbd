//! The four services of `deploy/examples`, built by each client from an empty cache, and then asked for their page.

use crate::buildkit::Client;
use serde_json::{Value, json};
use shoal_tests_conformance::Engine;
use shoal_tests_harness::{docker, eventually, run, run_ok};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/examples");
/// In the order of their ports, from 8081.
const SERVICES: [&str; 4] = ["rust", "go", "python", "node"];

/// A copy of the examples in a client's folder, and their base images.
pub struct Examples<'a> {
    engine: &'a Engine,
    client: &'a Client<'a>,
    config: Value,
}

impl<'a> Examples<'a> {
    pub fn new(engine: &'a Engine, client: &'a Client<'a>) -> Examples<'a> {
        run_ok(Command::new("cp").arg("-rT").arg(EXAMPLES).arg(client.path("")));
        client.write(".env", &bases(engine));
        let config = run_ok(&mut client.command(&["compose", "config", "--format", "json"]));
        let config = serde_json::from_str(&config).expect("JSON");
        Examples {
            engine,
            client,
            config,
        }
    }

    /// Starts the images that were built, requests their pages, and removes them with the build cache.
    pub fn check(&self, way: &str) {
        let client = self.client;
        client.ok(&["compose", "up", "--detach", "--no-build", "--pull", "never"]);
        for (service, port) in SERVICES.into_iter().zip(8081..) {
            eventually(
                &format!("{service}, built by {way}"),
                Duration::from_secs(30),
                || {
                    let page = run(self.engine.command_of("curl").arg(format!("127.0.0.1:{port}"))).stdout;
                    String::from_utf8_lossy(&page)
                        .to_lowercase()
                        .starts_with(service)
                        .then_some(())
                },
            );
        }
        client.ok(&["compose", "down", "--timeout", "0", "--rmi", "all"]);
        client.ok(&["image", "prune", "--force"]);
        client.ok(&["builder", "prune", "--all", "--force"]);
        println!("{way}: four services answer");
    }

    /// `build` gets a service's folder, tag and build arguments.
    pub fn build_each(&self, way: &str, build: &dyn Fn(&str, &str, &Value) -> String) {
        for service in SERVICES {
            let folder = self.client.path(service).display().to_string();
            build(
                &folder,
                &format!("app-{service}"),
                &self.config["services"][service]["build"]["args"],
            );
        }
        self.check(way);
    }

    pub fn flags(args: &Value) -> Vec<String> {
        let args = args.as_object().expect("arguments").iter();
        args.map(|(name, value)| format!("--build-arg={name}={}", value.as_str().expect("a name")))
            .collect()
    }
}

#[test]
#[ignore = "makes five Debian roots"]
fn six_clients_build_the_four_services() {
    let e = Engine::ours();
    let client = Client::new(&e, &[(".env", "")]);
    let examples = Examples::new(&e, &client);
    client.ok(&["compose", "up", "--detach", "--build"]);
    examples.check("compose up --build");
    let tags = SERVICES.map(|service| format!("--set={service}.tags=app-{service}"));
    run_ok(client.command(&["buildx", "bake"]).args(tags));
    examples.check("buildx bake");
    examples.build_each("docker build", &|folder, tag, args| {
        run_ok(
            client
                .command(&["build", "-t", tag, folder])
                .args(Examples::flags(args)),
        )
    });
    examples.build_each("docker-py", &|folder, tag, args| {
        e.python(&format!(
            "import docker\ndocker.from_env().images.build(path={folder:?}, tag={tag:?}, buildargs={args})"
        ))
    });
    examples.build_each("Testcontainers", &|folder, tag, args| {
        e.python(&format!(
            "from testcontainers.core.image import DockerImage\nDockerImage({folder:?}, tag={tag:?}, buildargs={args}).build()"
        ))
    });
    let devcontainer = std::env::var("SHOAL_TEST_DEVCONTAINER").expect("the devcontainers CLI");
    examples.build_each("devcontainer build", &|folder, tag, args| {
        // This client inspects the last stage's base, and `scratch` is no image.
        let mut args = args.clone();
        args["RUN"] = "hello-base/debian".into();
        let description = json!({"build": {"dockerfile": "Dockerfile", "args": args}});
        client.write(&format!("{folder}/.devcontainer.json"), &description.to_string());
        let words = [
            "build",
            "--docker-path",
            &docker(),
            "--workspace-folder",
            folder,
            "--image-name",
            tag,
        ];
        run_ok(&mut client.command_of(&devcontainer, &words))
    });
}

/// Makes the base images, or loads those of the last run. Returns the variables that name them.
fn bases(e: &Engine) -> String {
    let kept = std::env::var("SHOAL_CACHE").expect("a folder for the bases") + "/example-bases.tar";
    let is_kept = Path::new(&kept).exists();
    if is_kept {
        e.ok(&["load", "--input", &kept]);
    }
    let variables = run_ok(Command::new(format!("{EXAMPLES}/bases")).env("DOCKER_HOST", e.url()));
    if !is_kept {
        let images = variables.lines().filter_map(|line| line.split('=').nth(1));
        run_ok(e.command(&["save", "--output", &kept]).args(images));
    }
    variables
}
