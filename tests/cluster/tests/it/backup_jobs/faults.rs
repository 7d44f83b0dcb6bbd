//! Targets that fail, and jobs that are interrupted.

use super::{Node, PASSWORD, backup, dump, restore};
use serde_json::{Value, json};
use shoal_tests_harness::{S3Server, World, eventually, run_ok};
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);
/// Terminates TLS in front of the S3 server.
const TLS_PROXY: &str = "
import asyncio, ssl, sys
async def copy(source, sink):
    while data := await source.read(65536):
        sink.write(data)
    sink.close()
async def relay(source, sink):
    replies, requests = await asyncio.open_connection(sys.argv[1], 8333)
    await asyncio.gather(copy(source, requests), copy(replies, sink))
async def main():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain('cert', 'key')
    server = await asyncio.start_server(relay, sys.argv[1], 443, ssl=context)
    open('ready', 'w')
    await server.serve_forever()
asyncio.run(main())";

fn shell(dir: &Path, script: &str) {
    run_ok(Command::new("sh").args(["-ec", script]).current_dir(dir));
}

fn kill(mut child: Child) {
    child.kill().unwrap();
    child.wait().unwrap();
}

fn prune() -> Value {
    json!({"Forget": {"Ids": [], "Prune": true}})
}

impl Node {
    /// Returns the client once restic has read a part of the dump.
    fn hanging_dump(&self) -> Child {
        let mut request = self.request(dump("seq 2000000; sleep 777"), Value::Null);
        let client = request.stdout(Stdio::null()).spawn().unwrap();
        eventually("the dump hangs", LIMIT, || self.is_dumping().then_some(()));
        assert!(self.runs_restic());
        client
    }

    fn is_dumping(&self) -> bool {
        self.exec("ps").contains("sleep 777")
    }

    fn runs_restic(&self) -> bool {
        self.host.processes().iter().any(|pid| {
            let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            assert!(!line.contains(PASSWORD));
            line.starts_with("restic")
        })
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_interrupted_job_leaves_no_snapshot_and_no_lasting_lock() {
    let mut world = World::new();
    let (mut node, other) = (Node::start(&mut world), Node::start(&mut world));
    let locks = || {
        world
            .dir()
            .join("target/cluster/locks")
            .read_dir()
            .unwrap()
            .count()
    };
    node.fails(dump("true"), Value::Null, "dump", "wrote nothing");
    kill(node.hanging_dump());
    eventually("the job ends", LIMIT, || {
        (!node.is_dumping() && !node.runs_restic()).then_some(())
    });
    assert_eq!(locks(), 0);

    let client = node.hanging_dump();
    node.host.kill();
    eventually("restic dies with the daemon", LIMIT, || {
        (!node.runs_restic()).then_some(())
    });
    kill(client);
    assert_eq!((locks(), other.run(json!("Snapshots")).len()), (1, 0));
    // Only the lock's own host can prove that it is stale. Backups do not depend on that.
    other.run(backup());
    other.fails(prune(), Value::Null, "locked", "30 minutes");
    node.host.start();
    node.run(prune());
    assert_eq!(locks(), 0);
    eventually("no cache is left", LIMIT, || {
        node.host
            .data_root()
            .join("tmp")
            .read_dir()
            .unwrap()
            .next()
            .is_none()
            .then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_full_or_damaged_target_is_named_and_changes_no_volume() {
    let mut world = World::new();
    shell(
        world.dir(),
        "mkdir target; mount -t tmpfs -o size=4m tmpfs target",
    );
    let node = Node::start(&mut world);
    node.exec("head -c 1000000 /dev/urandom > /data/big");
    node.run(backup());
    let good = node.describe("data");
    node.exec("head -c 9000000 /dev/urandom > /data/bigger");
    node.fails(backup(), Value::Null, "target-full", "no space");
    node.run(prune());
    node.run(json!({"Check": {"Subset": ""}}));
    node.run(restore(false));

    shell(
        world.dir(),
        "dd if=/dev/zero of=$(ls -S target/cluster/data/*/* | head -1) seek=900 count=1 conv=notrunc",
    );
    node.fails(json!({"Check": {"Subset": "100%"}}), Value::Null, "damaged", "");
    node.fails(restore(true), Value::Null, "damaged", "");
    assert_eq!(node.describe("copy"), good);
    shell(world.dir(), "umount target");
    node.fails(backup(), json!({"MayInit": false}), "target", "mount");
}

#[test]
#[ignore = "needs an S3 server"]
fn the_faults_of_an_s3_server_are_named() {
    let mut world = World::new();
    let (storage, mut node) = (world.host(), Node::start(&mut world));
    let (server, address) = (S3Server::start(&storage), &storage.address);
    let keys =
        |id: &str, secret: &str| json!({"AccessKeyID": id, "SecretAccessKey": secret, "Region": "eu-west-1"});
    node.repository["Location"] = format!("s3:{}/backups/a", server.endpoint).into();
    node.repository["Credentials"] = keys(S3Server::ACCESS_KEY, S3Server::SECRET_KEY);
    node.fails(backup(), json!({"MayInit": false}), "damaged", "no repository");
    node.run(backup());
    for wrong in [
        keys("wrong", S3Server::SECRET_KEY),
        keys(S3Server::ACCESS_KEY, "wrong"),
    ] {
        node.fails(
            backup(),
            json!({"Credentials": wrong}),
            "credentials",
            "denies access",
        );
    }
    shell(world.dir(), &format!("kill -STOP {}", server.pid()));
    node.fails(backup(), Value::Null, "target", "has not responded");
    shell(world.dir(), &format!("kill -CONT {}", server.pid()));

    shell(
        storage.dir(),
        &format!(
            "openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out cert -subj /CN=test -addext subjectAltName=IP:{address}"
        ),
    );
    let mut tls = storage.command("python3");
    let tls = tls
        .args(["-c", TLS_PROXY, address])
        .current_dir(storage.dir())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    eventually("the proxy listens", LIMIT, || {
        fs::metadata(storage.dir().join("ready")).ok()
    });
    node.repository["Location"] = format!("s3:https://{address}/backups/a").into();
    node.fails(backup(), Value::Null, "target", "not trusted");
    node.repository["Credentials"]["CACertificate"] =
        fs::read_to_string(storage.dir().join("cert")).unwrap().into();
    node.run(restore(false));
    kill(tls);
    node.fails(backup(), Value::Null, "target", "unreachable");

    // Nothing listens on that port, and the server accepts requests that are meant for a proxy.
    node.host.kill();
    node.host.args.push(format!("--http-proxy={}", server.endpoint));
    node.host.args.push("--no-proxy=localhost".into());
    node.host.start();
    node.repository["Location"] = format!("s3:http://{address}:81/backups/a").into();
    assert_eq!(node.run(json!("Snapshots")).len(), 1);
}
