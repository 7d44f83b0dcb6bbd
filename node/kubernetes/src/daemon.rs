//! The local daemon: its CRI settings, and switching its CRI socket on and off by `daemon.json` and SIGHUP.

use super::{files, step};
use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use shoal_api_client::{Client, Target};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

const SOCKET_KEY: &str = "cri-socket";
const DEFAULT_SOCKET: &str = "/run/shoal/cri.sock";
const EDIT_FILE: &str = "daemon-edit.json";
const RELOAD_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Daemon {
    pid: Pid,
    pub data_root: PathBuf,
    pub config_file: PathBuf,
    pub cri_socket: PathBuf,
    /// A flag or the file names the socket already.
    pub cri_configured: bool,
    pub cni_conf_dir: PathBuf,
    pub cni_bin_dirs: Vec<PathBuf>,
}

/// The configuration file before `up` changed it. Stored apart from the state, because it may hold a proxy's password.
#[derive(Serialize, Deserialize)]
struct Edit {
    file: PathBuf,
    original: Option<String>,
}

impl Daemon {
    pub async fn find(client: &Client) -> Result<Daemon> {
        let elsewhere = || {
            format!(
                "{} is not the socket of a shoald on this host: run this command where the daemon runs",
                client.target()
            )
        };
        ensure!(matches!(client.target(), Target::Unix(_)), elsewhere());
        let info: Json = client.get("/info").await?;
        let data_root = files::resolve(Path::new(info["DockerRootDir"].as_str().unwrap_or_default()));
        let (pid, process) = lock_holder(&data_root.join("lock")).with_context(elsewhere)?;
        let command_line = shoal_node_os::file::read_text(process.join("cmdline"))?;
        let directory = process.join("cwd").read_link()?;
        let config_file = directory.join(
            flag_values(&command_line, "config-file")
                .pop()
                .unwrap_or("/etc/shoal/daemon.json"),
        );
        let config = Json::Object(parse(files::read(&config_file)?.as_deref(), &config_file)?);
        let paths = |key: &str| -> Vec<PathBuf> {
            // A list's key is the plural of its flag.
            let values = flag_values(&command_line, key.trim_end_matches('s'))
                .into_iter()
                .chain(config[key].as_str())
                .chain(
                    config[key]
                        .as_array()
                        .into_iter()
                        .flatten()
                        .filter_map(Json::as_str),
                );
            values
                .filter(|path| !path.is_empty())
                .map(|path| directory.join(path.trim_start_matches("unix://")))
                .collect()
        };
        let socket = paths(SOCKET_KEY).pop();
        let mut cni_bin_dirs = paths("cni-bin-dirs");
        if cni_bin_dirs.is_empty() {
            cni_bin_dirs = ["/opt/cni/bin", "/usr/lib/cni", "/usr/libexec/cni"]
                .map(PathBuf::from)
                .into();
        }
        Ok(Daemon {
            pid,
            data_root,
            config_file,
            cri_configured: socket.is_some(),
            cri_socket: socket.unwrap_or_else(|| DEFAULT_SOCKET.into()),
            cni_conf_dir: paths("cni-conf-dir")
                .pop()
                .unwrap_or_else(|| "/etc/cni/net.d".into()),
            cni_bin_dirs,
        })
    }

    /// Refuses if the CRI socket is off and cannot be switched on without harm.
    pub fn check_editable(&self) -> Result<()> {
        if self.cri_configured {
            return Ok(());
        }
        ensure!(
            self.config_file != Path::new("/etc/docker/daemon.json"),
            "the daemon reads Docker's daemon.json, in which dockerd would refuse the key {SOCKET_KEY:?}. Give it its own file:\n  \
             sudo cp /etc/docker/daemon.json /etc/shoal/ && sudo systemctl restart shoald"
        );
        ensure!(
            UnixStream::connect(DEFAULT_SOCKET).is_err(),
            "{DEFAULT_SOCKET} is in use: give this daemon its own --cri-socket"
        );
        Ok(())
    }

    pub fn enable_cri(&self) -> Result<()> {
        self.check_editable()?;
        if !self.cri_configured {
            let edit = Edit {
                file: self.config_file.clone(),
                original: files::read(&self.config_file)?,
            };
            let mut config = parse(edit.original.as_deref(), &edit.file)?;
            config.insert(SOCKET_KEY.into(), DEFAULT_SOCKET.into());
            files::write(
                files::state_path(EDIT_FILE),
                &serde_json::to_string(&edit)?,
                0o600,
            )?;
            write(&edit.file, config).with_context(|| format!("could not enable the CRI socket (you can start shoald with --cri-socket {DEFAULT_SOCKET})"))?;
        }
        self.reload_until(true)
    }

    /// Undoes [`Daemon::enable_cri`], and keeps any other change that was made to the file since.
    pub fn restore(&self) -> Result<()> {
        let Some(edit) = files::read(files::state_path(EDIT_FILE))? else {
            return Ok(());
        };
        let Edit { file, original } = serde_json::from_str(&edit)?;
        let mut config = parse(files::read(&file)?.as_deref(), &file)?;
        if config
            .shift_remove(SOCKET_KEY)
            .is_some_and(|socket| socket == DEFAULT_SOCKET)
        {
            match original.as_deref() {
                text if config != parse(text, &file)? => write(&file, config)?,
                Some(text) => files::write(&file, text, 0o644)?,
                None => files::remove(&file)?,
            }
        } else if self.cri_configured {
            // The user has configured the socket since.
            return Ok(());
        }
        self.reload_until(false)
    }

    fn reload_until(&self, listening: bool) -> Result<()> {
        let check = || {
            let (socket, verb) = (
                self.cri_socket.display(),
                if listening { "open" } else { "close" },
            );
            ensure!(
                UnixStream::connect(&self.cri_socket).is_ok() == listening,
                "the daemon did not {verb} {socket} on reloading {}; its log has the reason",
                self.config_file.display()
            );
            Ok(())
        };
        if check().is_err() {
            kill_process(self.pid, Signal::HUP).context("could not reload the daemon")?;
        }
        step::wait(RELOAD_TIMEOUT, check)
    }
}

/// Finds the process in our network namespace that has the data root's lock open. The socket's peer may be systemd.
fn lock_holder(lock: &Path) -> Option<(Pid, PathBuf)> {
    let network = std::fs::read_link("/proc/self/ns/net").ok()?;
    let points_to = |link: &Path, target: &Path| link.read_link().is_ok_and(|found| found == target);
    files::entries("/proc").into_iter().find_map(|process| {
        let pid = Pid::from_raw(process.file_name()?.to_str()?.parse().ok()?)?;
        let holds = points_to(&process.join("ns/net"), &network)
            && files::entries(process.join("fd"))
                .iter()
                .any(|fd| points_to(fd, lock));
        holds.then_some((pid, process))
    })
}

fn flag_values<'a>(command_line: &'a str, name: &str) -> Vec<&'a str> {
    let words = command_line.split('\0');
    let value = |(word, next): (&'a str, &'a str)| match word.strip_prefix("--")?.strip_prefix(name)? {
        "" => Some(next),
        rest => rest.strip_prefix('='),
    };
    words.clone().zip(words.skip(1)).filter_map(value).collect()
}

fn parse(text: Option<&str>, file: &Path) -> Result<Map<String, Json>> {
    let text = text.filter(|text| !text.trim().is_empty()).unwrap_or("{}");
    serde_json::from_str(text).with_context(|| format!("could not parse {}", file.display()))
}

fn write(file: &Path, config: Map<String, Json>) -> Result<()> {
    files::write(file, &format!("{:#}\n", Json::Object(config)), 0o644)
}

#[cfg(test)]
mod tests {
    #[test]
    fn flags_are_read_in_both_forms() {
        let line = "shoald\0--dir\0/a\0--dirs=/b\0--dir=/c\0";
        assert_eq!(super::flag_values(line, "dir"), ["/a", "/c"]);
    }
}
