//! `shoal machine` against a stand-in for `limactl`. `tests/run hosts desktop` has a real guest.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

const GUEST: &str = "shell --workdir / shoal sudo /usr/local/sbin/shoal-machine";
const CRATE: &str = env!("CARGO_MANIFEST_DIR");

/// One folder is the home, Lima's home and the release.
struct Laptop(TempDir);

impl Laptop {
    fn new() -> Laptop {
        let laptop = Laptop(TempDir::with_prefix_in("Ann's $home ", "/tmp").unwrap());
        laptop.release("1.0");
        fs::create_dir(laptop.path("sock")).unwrap();
        let engine = UnixListener::bind(laptop.path("sock/docker.sock")).unwrap();
        std::thread::spawn(move || {
            for mut stream in engine.incoming().flatten() {
                let _ = BufReader::new(&stream)
                    .lines()
                    .map_while(Result::ok)
                    .find(String::is_empty);
                let _ = stream.write_all(
                    b"HTTP/1.1 200 OK\r\nApi-Version: 1.47\r\nConnection: close\r\n\r\n{\"Platform\":{\"Name\":\"Shoal 1.0\"}}",
                );
            }
        });
        laptop
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    fn release(&self, version: &str) {
        let files = ["amd64", "arm64"].map(|architecture| format!("shoal_{version}_{architecture}.deb"));
        files.iter().for_each(|file| self.write(file, version));
        let sums = Command::new("sha256sum")
            .args(files)
            .current_dir(&self.0)
            .output()
            .unwrap();
        fs::write(self.path("SHA256SUMS"), sums.stdout).unwrap();
    }

    /// Returns the calls of `limactl`.
    #[track_caller]
    fn expect(&self, words: &[&str], code: i32, text: &str) -> String {
        self.write("calls", "");
        let output = Command::new(crate::parity::mock::shoal())
            .arg("machine")
            .args(words)
            .current_dir(&self.0)
            .env_clear()
            .env("PATH", format!("{CRATE}/tests/it/machine:/usr/bin:/bin"))
            .envs(["HOME", "LIMA_HOME", "SHOAL_RELEASE_URL"].map(|name| (name, self.0.path())))
            .output()
            .unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            output.status.code() == Some(code) && printed.contains(text),
            "{words:?}: {}: {printed}",
            output.status
        );
        self.read("calls")
    }
}

#[test]
fn a_machine_keeps_its_disk_until_a_confirmed_removal() {
    let laptop = Laptop::new();
    laptop.expect(&["status"], 1, "absent");
    assert!(
        laptop
            .expect(&["start"], 0, "now shoal-machine")
            .contains(".format) = true")
    );
    let template = Command::new(format!("{CRATE}/../deploy/machine/lima-template"))
        .output()
        .unwrap();
    assert_eq!(
        laptop.read("instance/lima.yaml"),
        String::from_utf8(template.stdout).unwrap()
    );
    laptop.expect(
        &["status", "--format", "{{.State}} {{.Version}}"],
        0,
        "running 1.0",
    );
    laptop.expect(
        &["shell", "sh", "-c", "echo \"$0\"; exit 7", "a 'b' $c"],
        7,
        "a 'b' $c",
    );

    laptop.release("2.0");
    laptop.expect(&["start", "--from", "."], 0, "has no effect");
    assert_eq!(laptop.read("instance/package"), "1.0");
    assert!(
        !laptop
            .expect(&["upgrade"], 0, "Installing Shoal 2.0")
            .contains("create")
    );
    assert_eq!(laptop.read("instance/package"), "2.0");

    laptop.expect(&["rm"], 1, "shop_data");
    assert!(
        laptop
            .expect(&["stop"], 0, "stopped")
            .ends_with(&format!("{GUEST} stop\nstop shoal\n"))
    );
    laptop.expect(&["shell", "true"], 1, "not running");
    laptop.expect(&["rm"], 1, "shop_data");
    laptop.expect(&["rm", "-f", "--keep-data"], 0, "data disk");
    let calls = laptop.expect(&["start", "--cpus", "2", "--memory", "1.5g"], 0, "running");
    assert!(
        calls.contains(r#".format) = false | .cpus = 2 | .memory = "1536MiB""#),
        "{calls}"
    );

    assert!(laptop.read(".docker/config.json").contains("shoal-machine"));
    laptop.expect(&["rm", "-f"], 0, "removed");
    assert!(!laptop.path("disk").exists() && !laptop.read(".docker/config.json").contains("shoal-machine"));
}

#[test]
fn a_failed_first_start_is_finished_by_repeating_it() {
    for step in [
        "disk create",
        "create",
        "start",
        "shell",
        &format!("{GUEST} install "),
    ] {
        let laptop = Laptop::new();
        laptop.write("fail", step);
        let first = laptop.expect(&["start"], 1, "injected failure");
        assert_eq!(laptop.read(".docker/config.json"), "");
        fs::remove_file(laptop.path("fail")).unwrap();
        let calls = first + &laptop.expect(&["start"], 0, "running");
        assert!(
            !calls.contains("delete") && !calls.contains(".format) = false"),
            "{calls}"
        );
        assert_eq!(laptop.read("instance/package"), "1.0");
    }
}

#[test]
fn bad_input_creates_nothing() {
    let laptop = Laptop::new();
    laptop.expect(&["start", "--memory", "8"], 1, "such as 8g");
    laptop.expect(&["start", "--from", "missing"], 1, "SHA256SUMS");
    laptop.expect(&["upgrade"], 1, "no machine");
    laptop.write("shoal_1.0_amd64.deb", "damaged");
    laptop.write("shoal_1.0_arm64.deb", "damaged");
    laptop.expect(&["start"], 1, "checksum");
    assert!(!laptop.path("disk").exists() && !laptop.path("instance").exists());
}

#[test]
fn a_foreign_instance_is_only_listed() {
    let laptop = Laptop::new();
    fs::create_dir(laptop.path("instance")).unwrap();
    laptop.write("instance/status", "Running");
    laptop.write("instance/lima.yaml", "");
    for words in [
        &["start"][..],
        &["stop", "-f"],
        &["upgrade"],
        &["shell"],
        &["rm", "-f"],
    ] {
        assert_eq!(
            laptop.expect(words, 1, "left alone"),
            "list --json\ndisk list --json\n"
        );
    }
}

#[test]
fn only_force_powers_off_running_containers() {
    let laptop = Laptop::new();
    laptop.expect(&["start"], 0, "running");
    laptop.write("fail", &format!("{GUEST} stop"));
    laptop.expect(&["stop"], 1, "--force");
    fs::remove_file(laptop.path("sock/docker.sock")).unwrap();
    laptop.expect(&["status"], 1, "degraded");
    laptop.expect(&["stop", "--force"], 0, "stopped");
    fs::remove_dir(laptop.path("disk")).unwrap();
    laptop.expect(&["start"], 1, "is missing");
}
