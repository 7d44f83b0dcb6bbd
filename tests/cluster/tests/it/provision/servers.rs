//! Servers with a real sshd and without Shoal, and a laptop that reaches them as host1, host2 and so on.

use shoal_tests_harness::{Host, Provider, Tool, World, binary, eventually, require, run, run_ok};
use std::ffi::OsStr;
use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Waits for as long as the server has the file /run/test/hold.
const INSTALLER: &str = "set -e
echo started >>/run/test/installs
while [ -e /run/test/hold ]; do sleep 0.1; done
mkdir -p /usr/local/share/shoal
cp -r bin /usr/local
touch /usr/local/share/shoal/files
groupadd --force --system docker
systemctl try-restart shoald.service";

/// Deletes a daemon's files, and what it has left in the host's network namespace.
const ERASE: &str = r#"
for kind in vxlan bridge wireguard; do
  for link in $(ip -br link show type $kind | cut -d ' ' -f 1); do ip link delete "$link"; done
done
nft list tables | grep shoal | sed 's/^/delete /' | nft -f -
rm -rf data etc work shoal.sock"#;

pub struct Servers {
    /// Once a daemon runs, `Host::docker` and `Host::api` reach it.
    pub hosts: Vec<Host>,
    pub laptop: Host,
    sshds: Vec<Child>,
    pub world: World,
}

impl Servers {
    pub fn new(count: usize) -> Servers {
        Servers::at(Provider::Generic, count)
    }

    /// The laptop is on the Internet, and dials the public addresses.
    pub fn at(provider: Provider, count: usize) -> Servers {
        let mut world = World::on(provider);
        let hosts: Vec<Host> = (0..count).map(|_| world.host()).collect();
        let laptop = world.outsider();
        let (home, key) = (laptop.dir(), laptop.dir().join("key"));
        run_ok(
            Command::new("ssh-keygen")
                .args(["-q", "-t", "ed25519", "-N", "", "-f"])
                .arg(&key),
        );
        fs::write(
            home.join("known_hosts"),
            format!("* {}", fs::read_to_string(home.join("key.pub")).unwrap()),
        )
        .unwrap();
        let mut config = format!(
            "IdentityFile {0}/key\nUserKnownHostsFile {0}/known_hosts\nKexAlgorithms curve25519-sha256\n",
            home.display()
        );
        config.extend(
            hosts
                .iter()
                .map(|host| format!("Host {}\nHostName {}\n", host.name, host.public_address)),
        );
        fs::write(home.join("ssh_config"), config).unwrap();
        // ssh ignores HOME.
        script(
            &home.join("bin/ssh"),
            r#"exec /usr/bin/ssh -F "$HOME/ssh_config" "$@""#,
        );
        let sshds = hosts.iter().map(|host| boot(host, &laptop)).collect();
        Servers {
            hosts,
            laptop,
            sshds,
            world,
        }
    }

    /// Erases hostN. It keeps its name, addresses and host key.
    pub fn reinstall(&mut self, number: usize) {
        let host = &mut self.hosts[number - 1];
        host.crash();
        self.sshds[number - 1].wait().unwrap();
        run_ok(host.command("sh").args(["-c", ERASE]).current_dir(host.dir()));
        self.sshds[number - 1] = boot(host, &self.laptop);
    }

    /// The ssh sessions on hostN so far.
    pub fn logins(&self, number: usize) -> usize {
        self.on(number, "wc -l </run/test/logins").parse().unwrap()
    }

    /// Makes a release in the laptop's home, whose programs are scripts that run this build. Its shoald runs `prelude` first.
    /// Returns the path of its archive.
    pub fn release(&self, folder: &str, version: &str, prelude: &str) -> PathBuf {
        self.release_of(Path::new("/run/test/programs"), folder, version, prelude)
    }

    /// Like [`Servers::release`], for the build in the directory `programs`.
    pub fn release_of(&self, programs: &Path, folder: &str, version: &str, prelude: &str) -> PathBuf {
        let programs = programs.display();
        let folder = self.laptop.dir().join(folder);
        script(&folder.join("tree/install.sh"), INSTALLER);
        for (name, program, prelude) in [
            ("shoald", "shoald", prelude),
            ("shoal", "shoal", ""),
            ("docker", "shoal", ""),
        ] {
            script(
                &folder.join("tree/bin").join(name),
                &format!("{prelude}\nexec '{programs}/{program}' \"$@\""),
            );
        }
        let file = format!("shoal-{version}-linux-{}.tar.gz", std::env::consts::ARCH);
        run_ok(
            Command::new("sh")
                .args(["-c", r#"tar -czf "$0" tree && sha256sum "$0" >SHA256SUMS"#, &file])
                .current_dir(&folder),
        );
        folder.join(file)
    }

    /// Adds settings for all hosts to the laptop's ssh configuration. They override earlier ones.
    pub fn configure_ssh(&self, lines: &str) {
        let path = self.laptop.dir().join("ssh_config");
        fs::write(&path, format!("{lines}\n{}", fs::read_to_string(&path).unwrap())).unwrap();
    }

    /// A command in the laptop's home. Spaces separate its arguments.
    pub fn command(&self, program: impl AsRef<OsStr>, line: &str) -> Command {
        let home = self.laptop.dir();
        let mut command = self.laptop.command(program);
        command
            .args(line.split(' '))
            .current_dir(home)
            .stdin(Stdio::null());
        command
            .env_clear()
            .env("HOME", home)
            .env("PATH", format!("{}/bin:/usr/bin:/bin", home.display()));
        command
    }

    pub fn shoal(&self, line: &str) -> String {
        run_ok(&mut self.command(binary("shoal"), line))
    }

    /// Asserts that `shoal` fails, with all these texts in its standard error.
    #[track_caller]
    pub fn refuses(&self, line: &str, texts: &[&str]) {
        let output = run(&mut self.command(binary("shoal"), line));
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && texts.iter().all(|text| error.contains(text)),
            "{line}: {texts:?}: {output:?}"
        );
    }

    /// Runs a script as root on hostN.
    pub fn on(&self, number: usize, script: &str) -> String {
        let pid = self.sshds[number - 1].id().to_string();
        let mut command = Command::new("nsenter");
        command
            .env_clear()
            .env("PATH", "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
        run_ok(command.args(["--target", &pid, "--mount", "--uts", "--net", "sh", "-ec", script]))
    }
}

/// Starts the server's sshd, and waits until the laptop reaches it.
fn boot(host: &Host, laptop: &Host) -> Child {
    let mut sshd = host
        .command("unshare")
        .args([
            "--mount",
            "--uts",
            "sh",
            "-c",
            include_str!("server.sh"),
            "sh",
            &host.name,
        ])
        .args([host.dir(), binary("shoald").parent().unwrap()])
        .args([require(Tool::Sshd), require(Tool::Sudo)])
        .arg(laptop.dir().join("key"))
        .stdin(Stdio::null())
        .spawn()
        .unwrap();
    eventually("sshd listens", TIMEOUT, || {
        assert_eq!(sshd.try_wait().unwrap(), None, "{} did not start", host.name);
        laptop.within(|| TcpStream::connect((host.public_address.as_str(), 22)).ok())
    });
    sshd
}

fn script(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, format!("#!/bin/sh\n{text}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}
