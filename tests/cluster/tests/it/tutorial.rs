//! Types the commands of `docs/start/tutorial.md` on a laptop, and compares the output that the page shows.
//!
//! In the page's `console` blocks, `...` stands for any lines. Its `<!-- test: ... -->` comments are the steps that are no commands.

use crate::certificates::DAY;
use crate::provision::servers::{Servers, TIMEOUT};
use shoal_tests_harness::{Guests, Host, Pebble, Registry, S3Server, Tool, binary, require, run, run_ok};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const DOMAIN: &str = "shop.example.com";
/// These change nothing, so a reader would repeat them until the cluster has caught up.
const QUERIES: [&str; 5] = [
    "curl https://shop.example.com/",
    "shoal status",
    "shoal node ls",
    "shoal data ls",
    "shoal stack logs",
];

enum Step<'a> {
    Command(&'a str, Vec<&'a str>),
    Direction(&'a str),
}

fn steps(page: &str) -> Vec<Step<'_>> {
    let (mut steps, mut is_console) = (Vec::new(), false);
    for line in page.lines() {
        if line.starts_with("```") {
            is_console = line == "```console";
        } else if let Some(direction) = line.strip_prefix("<!-- test: ") {
            steps.push(Step::Direction(direction.trim_end_matches(" -->")));
        } else if let Some(command) = line.strip_prefix("$ ").filter(|_| is_console) {
            steps.push(Step::Command(command, Vec::new()));
        } else if let Some(Step::Command(_, output)) = steps.last_mut().filter(|_| is_console) {
            output.push(line);
        }
    }
    steps
}

#[test]
#[ignore = "needs PostgreSQL and an S3 server"]
fn the_tutorial_works_as_written() {
    let page = fs::read_to_string(format!("{ROOT}/docs/start/tutorial.md")).unwrap();
    let mut reader = Reader::new();
    let (mut status, mut lost, mut differences) = (0, 0, Vec::new());
    for step in steps(&page) {
        match step {
            Step::Command(command, shown) => {
                let is_shoal = command.starts_with("shoal ");
                let status = if is_shoal { std::mem::take(&mut status) } else { 0 };
                if !reader.follow(command, status, &shown) {
                    differences.push(command);
                }
            }
            Step::Direction("the next shoal command fails") => status = 1,
            Step::Direction("the database's server is lost") => lost = reader.lose_database_server(),
            Step::Direction("the server is reinstalled") => reader.reinstall(lost),
            Step::Direction(other) => panic!("unknown direction: {other}"),
        }
    }
    assert!(differences.is_empty(), "the page differs for {differences:#?}");
    assert_ne!(lost, 0, "the page has lost no server");
    assert_eq!(reader.pebble.orders(), 1);
}

/// The reader's laptop and servers, and stand-ins for Docker Hub, Let's Encrypt and S3.
struct Reader {
    /// The `cd` and `export` commands so far.
    shell_state: String,
    pebble: Pebble,
    registry: Registry,
    s3: S3Server,
    _internet: Host,
    servers: Servers,
}

impl Reader {
    fn new() -> Reader {
        let mut servers = Servers::new(3);
        let internet = servers.world.host();
        let registry = Registry::start_tls(Guests::Everybody, &internet.address, |program| {
            internet.command(program)
        });
        let archive = std::env::var("SHOAL_TEST_POSTGRES").expect("SHOAL_TEST_POSTGRES");
        run_ok(internet.command(require(Tool::Skopeo)).env_clear().args([
            "copy",
            "--dest-tls-verify=false",
            &format!("docker-archive:{archive}"),
            &format!("docker://{}", registry.name("postgres")),
        ]));
        let reader = Reader {
            shell_state: String::new(),
            pebble: Pebble::start(&internet, DAY),
            registry,
            s3: S3Server::start(&internet),
            _internet: internet,
            servers,
        };
        for (host, number) in reader.servers.hosts.iter().zip(1..) {
            reader.pebble.resolve_for(host);
            reader.trust_registry(number);
        }
        reader.pebble.point(DOMAIN, &reader.servers.hosts[0]);
        reader.set_up_laptop();
        reader
    }

    fn trust_registry(&self, number: usize) {
        let (authority, host) = (self.registry.authority(), &self.registry.host);
        let install = format!(
            "install -D {} /etc/docker/certs.d/{host}/ca.crt",
            authority.display()
        );
        self.servers.on(number, &install);
    }

    fn set_up_laptop(&self) {
        let (home, restic) = (self.servers.laptop.dir(), require(Tool::Restic));
        let with_restic = format!("PATH=$PATH:{}", Path::new(&restic).parent().unwrap().display());
        self.servers
            .release("release", env!("CARGO_PKG_VERSION"), &with_restic);
        for folder in [".docker/cli-plugins", "deploy/examples"] {
            fs::create_dir_all(home.join(folder)).unwrap();
        }
        symlink(binary("shoal"), home.join("bin/shoal")).unwrap();
        symlink(
            require(Tool::Compose),
            home.join(".docker/cli-plugins/docker-compose"),
        )
        .unwrap();
        let shop = format!("{ROOT}/deploy/examples/shop");
        run_ok(
            Command::new("cp")
                .args(["-r", &shop])
                .arg(home.join("deploy/examples")),
        );
        // This hides the servers' login banner.
        self.servers.configure_ssh("LogLevel ERROR");
        // The name has a record for each server.
        let addresses = Vec::from_iter(self.servers.hosts.iter().map(|host| &*host.public_address));
        let curlrc = format!(
            "silent\nshow-error\nconnect-timeout 4\nmax-time 30\ncacert {}\nresolve {DOMAIN}:443:{}\n",
            self.pebble.root.display(),
            addresses.join(",")
        );
        fs::write(home.join(".curlrc"), curlrc).unwrap();
    }

    /// Returns whether the output is as shown. Another exit status ends the test.
    fn follow(&mut self, command: &str, status: i32, shown: &[&str]) -> bool {
        let is_query = QUERIES.iter().any(|query| command.starts_with(query)) && !command.contains('?');
        let began = Instant::now();
        let (code, output, is_as_shown) = loop {
            let (code, output) = self.type_in(command);
            let printed = Vec::from_iter(output.lines());
            let is_as_shown = match command.starts_with("curl ") {
                // A worker may ship the order before the page counts it.
                true if command.contains('?') => output.split(',').next() == shown[0].split(',').next(),
                true => shown == printed,
                false => matches(shown, &printed),
            };
            if (code == Some(status) && is_as_shown) || !is_query || began.elapsed() > TIMEOUT / 2 {
                break (code, output, is_as_shown);
            }
            std::thread::sleep(Duration::from_secs(1));
        };
        println!("$ {command}    # {:.0?}\n{output}", began.elapsed());
        assert!(is_query || code == Some(status), "{command}: status {code:?}");
        if command.starts_with("cd ") || command.starts_with("export ") {
            self.shell_state += &format!("{command}\n");
        }
        is_as_shown && code == Some(status)
    }

    fn type_in(&self, command: &str) -> (Option<i32>, String) {
        let own_ca = format!("ingress enable {}", self.pebble.options);
        let own_bucket = format!("s3:{}/backups", self.s3.endpoint);
        let credentials = S3Server::CREDENTIALS.map(|(name, value)| format!("{name}={value}"));
        let script = format!("exec 2>&1\n{}{command}", self.shell_state)
            .replace("@node", "@host")
            .replace("ingress enable", &own_ca)
            .replace("s3://BUCKET", &own_bucket)
            .replace(
                "AWS_ACCESS_KEY_ID=... AWS_SECRET_ACCESS_KEY=...",
                &credentials.join(" "),
            );
        let ended = run(self
            .servers
            .command("timeout", "180 bash -c")
            .arg(script)
            .env("SHOAL_RELEASE_URL", self.servers.laptop.dir().join("release"))
            .env("POSTGRES_IMAGE", self.registry.name("postgres")));
        let mut output = String::from_utf8_lossy(&ended.stdout).replace(&own_bucket, "s3://BUCKET");
        for number in 1..=3 {
            output = output.replace(&format!("host{number}"), &format!("node{number}"));
        }
        let home = self.servers.laptop.dir().display().to_string();
        (ended.status.code(), output.replace(&home, "/home/you"))
    }

    /// Returns the server's number.
    fn lose_database_server(&mut self) -> usize {
        let name = self
            .servers
            .shoal("service ps --filter desired-state=running --format {{.Node}} shop_db");
        let index = self
            .servers
            .hosts
            .iter()
            .position(|host| host.name == name)
            .unwrap();
        self.servers.world.set_link(&self.servers.hosts[index], false);
        self.servers.hosts[index].crash();
        index + 1
    }

    fn reinstall(&mut self, number: usize) {
        self.servers.world.set_link(&self.servers.hosts[number - 1], true);
        self.servers.reinstall(number);
        self.trust_registry(number);
    }
}

/// Ignores the order of lines, which depends on timing and on the scheduler.
fn matches(shown: &[&str], printed: &[&str]) -> bool {
    let mut printed = Vec::from_iter(printed.iter().map(|line| constant_part(line)));
    let is_printed = |line: &&str| {
        let index = printed.iter().position(|other| *other == constant_part(line));
        index.map(|index| printed.remove(index)).is_some()
    };
    shown.iter().filter(|line| **line != "...").all(is_printed)
        && (printed.is_empty() || shown.contains(&"..."))
}

/// Returns a line's words without those that differ between runs: numbers, IDs, the names of nodes, and ages.
fn constant_part(line: &str) -> Vec<&str> {
    const AGES: &str = "Less than About a second seconds minute minutes";
    let is_id =
        |word: &str| word.len() == 25 || (word.len() == 8 && word.chars().all(|c| c.is_ascii_hexdigit()));
    let varies = |word: &str| {
        word.contains(|c: char| c.is_ascii_digit()) || is_id(word) || AGES.split(' ').any(|age| age == word)
    };
    let words = line.split(|c: char| !c.is_alphanumeric() && c != '_');
    words.filter(|word| !word.is_empty() && !varies(word)).collect()
}
