//! A real S3 server, SeaweedFS, on a test host. It checks signatures, and clients may create buckets.

use crate::{Host, Tool, eventually, require};
use serde_json::json;
use std::fs::{self, File};
use std::process::{Child, Stdio};
use std::time::Duration;

/// Dropping it kills the server. The next one on the same host has the same objects.
pub struct S3Server {
    process: Child,
    /// `http://ADDRESS:PORT`
    pub endpoint: String,
}

impl S3Server {
    pub const ACCESS_KEY: &str = "test-access-key";
    pub const SECRET_KEY: &str = "test-secret-key";
    /// The environment of a client.
    pub const CREDENTIALS: [(&str, &str); 2] = [
        ("AWS_ACCESS_KEY_ID", Self::ACCESS_KEY),
        ("AWS_SECRET_ACCESS_KEY", Self::SECRET_KEY),
    ];

    /// The host needs no daemon.
    pub fn start(host: &Host) -> Self {
        let dir = host.dir().join("s3");
        fs::create_dir_all(dir.join("data")).expect("the server's directory");
        let identities = json!({"identities": [{
            "name": "test",
            "credentials": [{"accessKey": Self::ACCESS_KEY, "secretKey": Self::SECRET_KEY}],
            "actions": ["Admin", "Read", "Write", "List"],
        }]});
        fs::write(dir.join("identities.json"), identities.to_string()).expect("the server's identities");
        // Its sockets have fixed paths in /tmp, where the program itself may be too.
        let private_tmp = r#"exec 3<"$0" && mount --bind . /tmp && exec /proc/self/fd/3 "$@""#;
        let process = host
            .command("unshare")
            .args(["--mount", "sh", "-c", private_tmp, &require(Tool::SeaweedFs)])
            .args([
                "server",
                "-dir=/tmp/data",
                "-s3",
                "-s3.config=/tmp/identities.json",
            ])
            .args([
                "-master.telemetry=false",
                "-master.volumeSizeLimitMB=256",
                "-volume.max=60",
            ])
            .arg(format!("-ip={}", host.address))
            .current_dir(&dir)
            .stdout(Stdio::null())
            .stderr(File::create(dir.join("log")).expect("the server's log"))
            .spawn()
            .expect("the S3 server starts");
        let server = Self {
            process,
            endpoint: format!("http://{}:8333", host.address),
        };
        eventually("the S3 server responds", Duration::from_secs(120), || {
            let probe = ["-s", "--noproxy", "*", "--max-time", "5", &server.endpoint];
            host.command("curl")
                .args(probe)
                .output()
                .ok()?
                .status
                .success()
                .then_some(())
        });
        server
    }

    pub fn pid(&self) -> u32 {
        self.process.id()
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
