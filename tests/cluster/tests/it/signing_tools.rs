//! Images signed by cosign, skopeo and notation, and Docker Content Trust: `tests/run full signing_tools`.

use crate::across_nodes::{has, ok, words};
use crate::image_versions::{INSECURE, QUICK, build, outside, publish, shoal};
use crate::images::{await_all, global};
use crate::signed_images::{digest, refused, set_policy};
use serde_json::json;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Guests, Host, Registry, World, eventually, run, run_ok};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// A command line of a signing tool, with the host's directory as its home.
fn tool(host: &Host, line: &str) -> Command {
    let tools = std::env::var_os("SHOAL_TEST_SIGNERS").expect("SHOAL_TEST_SIGNERS names the signing tools");
    let words = words(line);
    let mut command = host.command(PathBuf::from(tools).join(words[0]));
    command.args(&words[1..]).current_dir(host.dir());
    command
        .env("HOME", host.dir())
        .env("XDG_CONFIG_HOME", host.dir())
        .env("COSIGN_PASSWORD", "");
    command
}

fn write(host: &Host, file: &str, text: &str) {
    let path = host.dir().join(file);
    std::fs::create_dir_all(path.parent().expect("a directory")).expect("a directory");
    std::fs::write(path, text).expect("a file");
}

/// Signs with the key pair or certificate named `key`.
fn sign(ci: &Host, how: &str, key: &str, tag: &str) {
    let name = format!("{}@{}", tag.trim_end_matches(":1"), digest(ci, tag));
    let cosign = format!("cosign sign -y --allow-http-registry --key {key}.key");
    let line = match how {
        "sig" => format!(
            "{cosign} --new-bundle-format=false --use-signing-config=false --tlog-upload=false {name}"
        ),
        "bundle" => format!("{cosign} --signing-config signing.json --trusted-root root.json {name}"),
        "skopeo" => format!(
            "skopeo --insecure-policy --registries.d registries.d copy --src-tls-verify=false --dest-tls-verify=false \
             --preserve-digests --sign-by-sigstore-private-key {key}.key --sign-passphrase-file empty docker://{tag} docker://{tag}"
        ),
        "notation" => format!("notation sign --insecure-registry --key {key} {name}"),
        _ => format!("notation sign --insecure-registry --signature-format cose --key {key} {name}"),
    };
    run_ok(&mut tool(ci, &line));
}

fn median_create(host: &Host, image: &str) -> Duration {
    let request = json!({"Image": image, "Cmd": ["true"]});
    let create = |_| {
        let began = Instant::now();
        let created = host.api("POST", "/containers/create", Some(&request)).json();
        let took = began.elapsed();
        host.api(
            "DELETE",
            &format!("/containers/{}", created["Id"].as_str().expect("an id")),
            None,
        );
        took
    };
    let mut times: Vec<Duration> = (0..101).map(create).collect();
    times.sort();
    times[50]
}

#[test]
#[ignore = "needs the signing tools"]
fn real_signatures_run_on_three_nodes_without_the_registry() {
    const TOOLS: [&str; 4] = ["sig", "bundle", "skopeo", "notation"];
    let mut c = Cluster::form_with(1, 2, INSECURE);
    let (ci, registry) = outside(&mut c);
    let address = registry.host.clone();
    write(&ci, "empty", "");
    write(
        &ci,
        "registries.d/all.yaml",
        "default-docker:\n  use-sigstore-attachments: true\n",
    );
    // Empty ones keep cosign away from Sigstore's public services.
    run_ok(&mut tool(&ci, "cosign signing-config create --out signing.json"));
    run_ok(&mut tool(&ci, "cosign trusted-root create --out root.json"));
    for key in ["ours", "theirs"] {
        run_ok(&mut tool(
            &ci,
            &format!("cosign generate-key-pair --output-key-prefix {key}"),
        ));
        run_ok(&mut tool(&ci, &format!("notation cert generate-test {key}")));
    }
    let mut version = 0;
    let mut signed = |how: &str, key: &str| {
        let tag = format!("{address}/{key}/{how}:1");
        version += 1;
        let id = publish(&ci, &tag, version);
        sign(&ci, how, key, &tag);
        (tag, id)
    };
    let online = TOOLS.map(|how| signed(how, "ours"));
    let foreign = TOOLS.map(|how| signed(how, "theirs"));
    let (cose, _) = signed("cose", "ours");
    let pem = |file: &str| std::fs::read_to_string(ci.dir().join(file)).expect(file);
    let keys = json!({"cosign": pem("ours.pub"), "notation": pem("notation/localkeys/ours.crt")});
    let rule = json!({"scope": address, "action": "require", "keys": ["cosign", "notation"], "subjects": ["CN=ours"]});
    set_policy(&c, 0, &json!({"keys": keys, "rules": [rule]}));

    let archive = ci.dir().join("image.tar").display().to_string();
    for (tag, _) in &foreign {
        refused(
            &c.hosts[0],
            &format!("service create -d {tag}"),
            "signed by another key",
        );
        refused(&c.hosts[1], &format!("run {tag} true"), "signed by another key");
        ok(&ci, &format!("save -o {archive} {tag}"));
        ok(&c.hosts[2], &format!("load -i {archive}"));
        refused(&c.hosts[2], &format!("run {tag} true"), "signed by another key");
    }
    refused(&c.hosts[0], &format!("run {cose} true"), "COSE");
    for (how, (tag, id)) in TOOLS.iter().zip(&online) {
        println!("{}", shoal(&c.hosts[0], &format!("trust verify {tag}")));
        global(&c, 0, how, tag, &words("--stop-signal KILL"));
        await_all(&c, how, id);
        ok(&c.hosts[0], &format!("service rm {how}"));
    }

    // One worker pulls new versions. The other nodes then get images and signatures from it.
    let offline = TOOLS.map(|how| signed(how, "ours"));
    for (tag, _) in &offline {
        ok(&c.hosts[2], &format!("pull {tag}"));
    }
    drop(registry);
    for (how, (tag, id)) in TOOLS.iter().zip(&offline) {
        let service = format!("offline-{how}");
        global(&c, 0, &service, tag, &words(QUICK));
        await_all(&c, &service, id);
    }
    let (tag, _) = &foreign[0];
    refused(
        &c.hosts[0],
        &format!("service create -d --no-resolve-image {tag}"),
        "requires a signature",
    );

    let with_policy = median_create(&c.hosts[0], &offline[3].0);
    shoal(&c.hosts[0], "trust policy rm");
    let without = median_create(&c.hosts[0], &offline[3].0);
    println!("median create: {with_policy:?} with the policy, {without:?} without");
}

#[test]
#[ignore = "needs notary-server"]
fn docker_content_trust_works_with_the_stock_client() {
    let mut world = World::new();
    let mut host = world.host();
    host.start();
    let registry = Registry::start(Guests::Everybody, |program| host.command(program));
    let certificate = "req -x509 -newkey rsa:2048 -nodes -subj /CN=notary -addext subjectAltName=IP:127.0.0.1 \
                       -keyout notary.key -out notary.crt";
    run_ok(
        Command::new("openssl")
            .args(words(certificate))
            .current_dir(host.dir()),
    );
    let server =
        json!({"http_addr": "127.0.0.1:4443", "tls_key_file": "notary.key", "tls_cert_file": "notary.crt"});
    let config =
        json!({"server": server, "trust_service": {"type": "local"}, "storage": {"backend": "memory"}});
    write(&host, "notary.json", &config.to_string());
    let pem = std::fs::read_to_string(host.dir().join("notary.crt")).expect("a certificate");
    write(&host, "client/tls/127.0.0.1:4443/ca.crt", &pem);
    let mut notary = tool(&host, "notary-server -config notary.json");
    let _notary = Running(
        notary
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("notary-server"),
    );
    eventually("the Notary server listens", Duration::from_secs(30), || {
        host.within(|| std::net::TcpStream::connect("127.0.0.1:4443").ok())
    });
    let trusting = |line: &str| {
        let mut command = host.docker_command(&words(line));
        command.env("DOCKER_CONFIG", host.dir().join("client")).envs([
            ("DOCKER_CONTENT_TRUST", "1"),
            ("DOCKER_CONTENT_TRUST_SERVER", "https://127.0.0.1:4443"),
            ("DOCKER_CONTENT_TRUST_ROOT_PASSPHRASE", "root passphrase"),
            (
                "DOCKER_CONTENT_TRUST_REPOSITORY_PASSPHRASE",
                "repository passphrase",
            ),
        ]);
        command
    };

    let (signed, unsigned) = (registry.name("app:signed"), registry.name("app:unsigned"));
    build(&host, &signed, 1);
    has(
        &run_ok(&mut trusting(&format!("push {signed}"))),
        "Successfully signed",
    );
    publish(&host, &unsigned, 2);
    // The tag is moved without a signature: the client still runs the signed digest.
    publish(&host, &signed, 3);
    ok(&host, "image prune -af");
    has(&run_ok(&mut trusting(&format!("run --rm {signed} env"))), "V=1");
    for line in [format!("pull {unsigned}"), format!("run --rm {unsigned} true")] {
        let out = run(&mut trusting(&line));
        assert!(!out.status.success(), "{line}");
        has(&String::from_utf8_lossy(&out.stderr), "No valid trust data");
    }
}

struct Running(std::process::Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
