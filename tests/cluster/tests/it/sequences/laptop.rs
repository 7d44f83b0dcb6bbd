//! The operator's laptop on the Internet, and the sshd by which it reaches each node.

use super::project::Tool;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::Tool::Sshd;
use shoal_tests_harness::{Host, binary, docker, eventually, require, run, run_ok};
use std::ffi::OsStr;
use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

pub struct Laptop {
    pub host: Host,
    sshds: Vec<Child>,
}

impl Laptop {
    pub fn connect(cluster: &mut Cluster) -> Laptop {
        let mut laptop = Laptop {
            host: cluster.world.outsider(),
            sshds: Vec::new(),
        };
        let home = laptop.host.dir();
        run_ok(
            laptop
                .command("ssh-keygen")
                .args(["-q", "-t", "ed25519", "-N", "", "-f", "key"]),
        );
        let key = fs::read_to_string(home.join("key.pub")).unwrap();
        fs::write(home.join("known_hosts"), format!("* {key}")).unwrap();
        // The default key exchange costs far more CPU time.
        let mut config = format!(
            "IdentityFile {0}/key\nUserKnownHostsFile {0}/known_hosts\nKexAlgorithms curve25519-sha256\n",
            home.display()
        );
        let entry = |host: &Host| format!("Host {}\nHostName {}\n", host.name, host.public_address);
        config.extend(cluster.hosts.iter().map(entry));
        fs::write(home.join("ssh_config"), config).unwrap();
        // ssh ignores HOME.
        let wrapper = "#!/bin/sh\nexec /usr/bin/ssh -F \"$HOME/ssh_config\" \"$@\"\n";
        fs::write(home.join("ssh"), wrapper).unwrap();
        fs::set_permissions(home.join("ssh"), fs::Permissions::from_mode(0o755)).unwrap();
        cluster.hosts.iter().for_each(|host| laptop.ensure_sshd(host));
        let first = &cluster.hosts[0].public_address;
        for line in [
            &format!("context create cluster --docker host=ssh://root@{first}"),
            "context update cluster --failover",
            "--context cluster node ls",
        ] {
            run_ok(laptop.command(binary("shoal")).args(line.split(' ')));
        }
        laptop
    }

    /// `shoal status`, by a context that must find a running manager itself.
    pub fn status(&self) -> Output {
        let mut command = self.command("timeout");
        command.arg("60").arg(binary("shoal"));
        run(command.args(["--context", "cluster", "status", "--format", "json"]))
    }

    /// A crash of the server ends its sshd.
    pub fn ensure_sshd(&mut self, server: &Host) {
        let connect = || {
            self.host
                .within(|| TcpStream::connect((server.public_address.as_str(), 22)).ok())
        };
        if connect().is_some() {
            return;
        }
        let mut command = server.command("unshare");
        command
            .args([
                "--mount",
                "sh",
                "-c",
                include_str!("sshd.sh"),
                "sh",
                &require(Sshd),
            ])
            .args([self.host.dir().join("key"), binary("shoal"), server.socket()])
            .stdin(Stdio::null());
        self.sshds.push(command.spawn().unwrap());
        eventually("sshd listens", Duration::from_secs(60), connect);
    }

    /// A client's command for the node with this index. Spaces separate its arguments.
    pub fn client(&self, tool: Tool, node: usize, line: &str) -> Command {
        let mut command = match tool {
            Tool::Shoal => self.command(binary("shoal")),
            Tool::Docker => self.command(docker()),
        };
        command
            .args(["-H", &format!("ssh://root@host{}", node + 1)])
            .args(line.split_whitespace());
        command
    }

    fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let (mut command, home) = (self.host.command(program), self.host.dir());
        command
            .current_dir(home)
            .stdin(Stdio::null())
            .env_clear()
            .env("HOME", home)
            .env("PATH", format!("{}:/usr/bin:/bin", home.display()));
        command
    }
}

impl Drop for Laptop {
    fn drop(&mut self) {
        for sshd in &mut self.sshds {
            let _ = sshd.kill();
            let _ = sshd.wait();
        }
    }
}
