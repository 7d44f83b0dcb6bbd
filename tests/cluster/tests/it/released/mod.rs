//! What an older daemon left is taken up whole, though its folder and its host's address are others now.
//! `released/README.md` describes the samples.
//!
//! `released/b149a57.tar.gz` is the data root of that build after its host had lost power; [`make_the_data`] says what is in
//! it. To make one of another build, give its binaries and where the archive is to be:
//! `SHOAL_TEST_BIN=FOLDER SHOAL_RELEASED=FILE cargo test -p shoal-tests-cluster --test it -- --ignored make_the_data`

mod backup_files;
pub mod commands;
mod one_host;
mod sample;
mod shop;
mod site;
mod versions;

use sample::{Release, Sample};
use shoal_tests_harness::{Host, Provider, World, eventually, run_ok, tar_of};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(30);

const BUILD_B149A57: Release = Release {
    archive: "b149a57.tar.gz",
    made_at: 1_798_140_115,
};
const BUILD_8A535D1: Release = Release {
    archive: "8a535d1.tar.zst",
    made_at: 1_798_238_510,
};
const BUILD_35DE545: Release = Release {
    archive: "35de545.tar.zst",
    made_at: 1_798_626_553,
};
const BUILD_2EDC93C9: Release = Release {
    archive: "2edc93c9.tar.zst",
    made_at: 1_798_879_567,
};
const BUILD_ED879C26: Release = Release {
    archive: "ed879c26.tar.zst",
    made_at: 1_799_523_708,
};

fn folder() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("released")
}

fn running(host: &Host) -> Option<()> {
    let services = host.docker(&["service", "ls", "--format", "{{.Name}} {{.Replicas}}"]);
    (String::from_utf8_lossy(&services.stdout).trim() == "svc 2/2").then_some(())
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_data_of_a_released_build_is_taken_up_whole() {
    let mut sample = Sample::unpack_locked(BUILD_B149A57);
    // It was the first host's.
    let _first = sample.empty_host();
    let mut host = sample.host("data");
    sample.start(&mut host);

    let show = |what: &str, name: &str| host.docker_ok(&["inspect", "--format", what, name]);
    eventually("the container runs again", SOON, || {
        (show("{{.State.Running}}", "web") == "true").then_some(())
    });
    let mounted = show("{{(index .Mounts 0).Source}}", "web");
    assert!(
        mounted.starts_with(&host.data_root().display().to_string()),
        "{mounted}"
    );
    let kept = host.dir().join("kept");
    host.docker_ok(&["cp", "web:/data/file", &kept.display().to_string()]);
    assert_eq!(std::fs::read_to_string(kept).ok().as_deref(), Some("kept"));
    assert_eq!(show("{{.State.ExitCode}}", "done"), "7");
    assert_eq!(host.docker_ok(&["logs", "done"]), "out");
    assert_eq!(show("{{.State.Status}}", "never"), "created");

    eventually("its services run again", SOON, || running(&host));
    assert_eq!(
        host.docker_ok(&["node", "ls", "--format", "{{.Status}} {{.ManagerStatus}}"]),
        "Ready Leader"
    );
    eventually("its new address is recorded", SOON, || {
        let addr = host.docker_ok(&["node", "inspect", "-f", "{{.ManagerStatus.Addr}}", "self"]);
        (addr == format!("{}:2377", host.address)).then_some(())
    });
    assert_eq!(host.docker_ok(&["secret", "ls", "--format", "{{.Name}}"]), "s1");
    assert_eq!(
        host.docker_ok(&["config", "inspect", "--format", "{{json .Spec.Data}}", "c1"]),
        "\"Y29uZmln\""
    );
    host.docker_ok(&["service", "scale", "--detach", "svc=1"]);
}

/// A container `web` with a volume, which is to run always; `done`, which ended with 7; `never`, never started; a swarm of one
/// with the service `svc` on an overlay network, a secret and a config.
#[test]
#[ignore = "makes what the other case needs, with the binaries of a released build"]
fn make_the_data() {
    let to = PathBuf::from(std::env::var("SHOAL_RELEASED").expect("SHOAL_RELEASED=FILE"));
    let mut world = World::on(Provider::Lan);
    let mut host = world.host();
    let image = host.dir().join("image");
    std::fs::create_dir_all(&image).expect("a folder");
    let flags = "-Os -nostdlib -static -ffreestanding -fno-builtin -fno-tree-loop-distribute-patterns \
                 -fno-stack-protector -fno-asynchronous-unwind-tables -Wl,--build-id=none,-z,noseparate-code -s";
    run_ok(
        Command::new("cc")
            .args(flags.split_whitespace())
            .arg("-o")
            .arg(image.join("tiny"))
            .arg(folder().join("tiny.c")),
    );
    let tar = host.dir().join("image.tar");
    tar_of(&image, &tar);
    host.start();
    let file = host.dir().join("file");
    std::fs::write(&file, "kept").expect("a file");
    let (tar, file) = (tar.display().to_string(), file.display().to_string());
    host.docker_ok(&[
        "import",
        "--change",
        "ENTRYPOINT [\"/tiny\"]",
        &tar,
        "tiny:latest",
    ]);
    for line in [
        "volume create data",
        "create --name never tiny",
        "run -d --name web --restart unless-stopped -v data:/data tiny",
        &format!("cp {file} web:/data/file"),
        "run -d --name done tiny out 7",
        // Its certificates must outlive this case.
        "swarm init --cert-expiry 150000h",
        "network create -d overlay ov",
    ] {
        host.docker_ok(&line.split(' ').collect::<Vec<_>>());
    }
    let material = host.dir().join("material");
    std::fs::write(&material, "config").expect("a file");
    let material = material.display().to_string();
    host.docker_ok(&["secret", "create", "s1", &material]);
    host.docker_ok(&["config", "create", "c1", &material]);
    let service = "service create --detach --no-resolve-image --name svc --replicas 2 --network ov tiny";
    host.docker_ok(&service.split_whitespace().collect::<Vec<_>>());
    eventually("it runs", SOON, || running(&host));
    host.crash();
    run_ok(
        Command::new("tar")
            .arg("-C")
            .arg(host.dir())
            .args(["--sort=name", "--exclude=data/swarm/raft/db/LOG*", "-czf"])
            .arg(to)
            .arg("data"),
    );
}
