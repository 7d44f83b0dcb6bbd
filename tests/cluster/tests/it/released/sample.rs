//! Unpacks a sample, puts its programs back, and starts hosts at the time when it was made.

use super::commands::await_output;
use super::folder;
use shoal_tests_harness::{Host, Provider, Tool, World, require, run_ok};
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

#[derive(Clone, Copy)]
pub struct Release {
    pub archive: &'static str,
    /// The Unix time of the sample's last write.
    pub made_at: i64,
}

/// How long the hosts were off, in seconds.
const DOWNTIME: i64 = 60;

/// Must outlive its hosts.
pub struct Sample {
    world: World,
    clock: Vec<(String, String)>,
    daemons: Vec<u32>,
    lock: Option<File>,
    wrapper: Option<PathBuf>,
}

impl Sample {
    /// For a test that opens the data roots. A daemon names its cgroups after its engine id, so a machine can run only one
    /// copy of a data root at a time.
    pub fn unpack_locked(release: Release) -> Sample {
        fs::create_dir_all("/run/lock").unwrap();
        let lock = File::create(format!("/run/lock/shoal-sample-{}", release.archive)).unwrap();
        lock.lock().unwrap();
        let mut sample = Sample::unpack(release);
        sample.lock = Some(lock);
        sample
    }

    pub fn unpack(release: Release) -> Sample {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as i64;
        let clock = [
            ("LD_PRELOAD", require(Tool::Faketime)),
            ("FAKETIME", format!("{:+}", release.made_at + DOWNTIME - now)),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
            ("NO_FAKE_STAT", "1".into()),
            ("FAKE_UTIME", "0".into()),
        ];
        let sample = Sample {
            // The first sample is from this subnet, and its node looks for a new address only there.
            world: World::on(Provider::Lan),
            clock: clock.map(|(name, value)| (name.into(), value)).into(),
            daemons: Vec::new(),
            lock: None,
            wrapper: None,
        };
        run_ok(
            Command::new("tar")
                .args(["--xattrs", "--xattrs-include=*", "--numeric-owner", "-xf"])
                .arg(folder().join(release.archive))
                .current_dir(sample.world.dir()),
        );
        for path in sample.removed("busybox") {
            fs::copy("/bin/busybox", path).expect("busybox-static is installed");
        }
        if let [first, others @ ..] = &sample.removed("plug")[..] {
            run_ok(
                Command::new("cc")
                    .args(["-static", "-o"])
                    .arg(first)
                    .arg(sample.path("plug.c")),
            );
            for path in others {
                fs::copy(first, path).unwrap();
            }
        }
        sample
    }

    /// Makes the daemons see the sample in the directory where it was made, for stored paths such as a host folder's.
    /// Only their own mount namespaces have the files there.
    pub fn mount_at(mut self, original: &str) -> Sample {
        fs::create_dir_all(original).unwrap();
        let (wrapper, source) = (self.path("wrapper"), self.world.dir().display());
        let script = format!(
            "#!/bin/sh\nexec unshare -m sh -ec 'mount --bind {source} {original}; exec \"$@\"' - \"$@\""
        );
        fs::write(&wrapper, script).unwrap();
        fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755)).unwrap();
        self.wrapper = Some(wrapper);
        self
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.world.dir().join(name)
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name))
            .expect(name)
            .trim_end()
            .to_owned()
    }

    /// The files of one kind that `reduce` has emptied.
    fn removed(&self, kind: &str) -> Vec<PathBuf> {
        let list = fs::read_to_string(self.path("removed.txt")).unwrap_or_default();
        let paths = list.lines().filter_map(|line| line.strip_prefix(kind));
        paths.map(|path| self.path(path.trim())).collect()
    }

    pub fn empty_host(&mut self) -> Host {
        let mut host = self.world.host();
        host.vars.clone_from(&self.clock);
        host.wrapper.clone_from(&self.wrapper);
        // The samples' image names include public registries, which a test must not contact.
        host.vars
            .push(("HTTPS_PROXY".into(), "http://127.0.0.1:1".into()));
        host.args.push("--service-allow=device=/dev/full".into());
        host
    }

    /// A host with one of the sample's data roots.
    pub fn host(&mut self, data_root: &str) -> Host {
        assert!(self.lock.is_some(), "a data root needs Sample::unpack_locked");
        let host = self.empty_host();
        fs::rename(self.path(data_root), host.data_root()).unwrap();
        host
    }

    /// A new host with only those images of a data root that contain a removed program. They cannot be loaded, because
    /// their digests no longer match.
    pub fn host_with_images(&mut self, data_root: &str) -> Host {
        let host = self.empty_host();
        fs::create_dir(host.data_root()).unwrap();
        for name in ["format", "images", "layers"] {
            fs::rename(self.path(data_root).join(name), host.data_root().join(name)).unwrap();
        }
        let blobs = self.removed("blob");
        for entry in fs::read_dir(host.data_root().join("images/records")).unwrap() {
            let path = entry.unwrap().path();
            let record = fs::read_to_string(&path).unwrap();
            if !blobs.iter().any(|blob| record.contains(file_name(blob))) {
                fs::remove_file(path).unwrap();
            }
        }
        host
    }

    pub fn start(&mut self, host: &mut Host) {
        host.spawn();
        self.daemons.extend(host.daemon_pid());
        host.await_ping();
    }

    /// Starts a node of a sample with several, under its name and address.
    pub fn start_node(&mut self, number: u8) -> Host {
        let mut host = self.host(&format!("{number}/data"));
        host.name = format!("node{number}");
        set_address(&mut host, &format!("10.77.0.{number}"));
        host.install(Tool::Restic);
        self.start(&mut host);
        host
    }

    pub fn await_https(&self, host: &Host, name: &str, ca: &str, page: &str) {
        let line = format!(
            "--cacert {ca} --resolve {name}:443:{} https://{name}",
            host.address
        );
        await_output(self.curl(host, &line), page);
    }

    /// Runs in the sample's directory and verifies certificates by its clock.
    pub fn curl(&self, host: &Host, line: &str) -> Command {
        let mut command = host.command("env");
        command
            .args(self.clock.iter().map(|(name, value)| format!("{name}={value}")))
            .args(["curl", "-sS", "--noproxy", "*", "--max-time", "5"])
            .args(line.split(' '))
            .current_dir(self.world.dir());
        command
    }

    /// A request to the API with the certificate of one of the sample's users.
    pub fn request_as(&self, user: &str, host: &Host, method: &str, path: &str) -> Command {
        let files =
            format!("--cacert users/{user}/ca.pem --cert users/{user}/cert.pem --key users/{user}/key.pem");
        let url = format!("https://{}:2376{path}", host.address);
        self.curl(
            host,
            &format!("{files} -X {method} -o /dev/null -w %{{http_code}} {url}"),
        )
    }
}

impl Drop for Sample {
    /// libfaketime leaves these files behind when its process is killed.
    fn drop(&mut self) {
        for pid in &self.daemons {
            for name in ["faketime_shm", "sem.faketime_sem"] {
                let _ = fs::remove_file(format!("/dev/shm/{name}_{pid}"));
            }
        }
    }
}

/// Gives a host the address that it had in the sample.
pub fn set_address(host: &mut Host, address: &str) {
    for line in [
        "address flush dev eth0",
        &format!("address add {address}/24 dev eth0"),
    ] {
        run_ok(host.command("ip").args(line.split(' ')));
    }
    host.address = address.into();
}

fn file_name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}
