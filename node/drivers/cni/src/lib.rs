//! Connects a pod's network namespace by running the programs of the Container Network Interface (CNI).
//!
//! The CRI endpoint calls it. It creates no namespace and stores nothing: the caller saves an [`Attachment`] before
//! [`Cni::add`] and keeps it until [`Cni::del`] has succeeded, so that no address leaks whenever the daemon is killed.

mod attachment;
mod network;
mod orphans;
mod pod;
mod program;

pub use attachment::Attachment;
pub use network::Network;
pub use pod::{Bandwidth, Dns, Pod, PortMapping};

use serde_json::Value;
use std::ffi::OsString;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::process::Command;

/// The pod's network interface.
pub const INTERFACE: &str = "eth0";
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
const NSFS_MAGIC: rustix::fs::FsWord = 0x6e73_6673;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("no CNI configuration in {0}: install a pod network")]
    NoConfiguration(PathBuf),
    #[error("could not load the CNI configuration {path}: {reason}")]
    Configuration { path: PathBuf, reason: String },
    #[error("could not find the CNI program {program:?} in {directories}")]
    MissingProgram { program: String, directories: String },
    #[error("the CNI program {program:?} failed in {command}: {cause}")]
    Program {
        program: String,
        command: &'static str,
        cause: io::Error,
    },
    #[error("the CNI programs assigned no address to {INTERFACE}")]
    NoAddress,
    #[error("invalid annotation {annotation}={value:?}: expected bits per second from 1k to 1P")]
    Bandwidth { annotation: &'static str, value: String },
}

impl Error {
    pub fn is_timeout(&self) -> bool {
        matches!(self, Error::Program { cause, .. } if cause.kind() == io::ErrorKind::TimedOut)
    }
}

/// The locations of a node's CNI configuration and programs.
#[derive(Clone, Debug)]
pub struct Cni {
    conf_dir: PathBuf,
    bin_dirs: Vec<PathBuf>,
    timeout: Duration,
}

impl Cni {
    pub fn new(conf_dir: PathBuf, bin_dirs: Vec<PathBuf>) -> Cni {
        Cni {
            conf_dir,
            bin_dirs,
            timeout: DEFAULT_TIMEOUT,
        }
    }

    /// Sets the time after which one program is killed.
    pub fn with_timeout(self, timeout: Duration) -> Cni {
        Cni { timeout, ..self }
    }

    /// Reads the configuration for new pods and checks that its programs are installed. Blocks.
    pub fn network(&self) -> Result<Network, Error> {
        let network = Network::load(&self.conf_dir)?;
        for plugin in &network.plugins {
            self.find(&plugin.program)?;
        }
        Ok(network)
    }

    /// Runs ADD and puts the result into `attachment`. After an error or a cancellation, call [`Cni::del`].
    pub async fn add(&self, attachment: &mut Attachment) -> Result<(), Error> {
        let mut result = None;
        for (index, plugin) in attachment.plugins.iter().enumerate() {
            let output = self
                .run("ADD", plugin, attachment, &attachment.netns, result.as_ref())
                .await;
            let parsed = output.and_then(|output| {
                attachment
                    .parse_result(&output)
                    .map_err(|cause| plugin.error("ADD", cause))
            });
            match parsed {
                Ok(parsed) => result = Some(parsed),
                Err(error) => {
                    // Programs that never ran have nothing to delete, and must not block the cleanup.
                    let ran = !matches!(error, Error::MissingProgram { .. });
                    attachment.plugins.truncate(index + usize::from(ran));
                    return Err(error);
                }
            }
        }
        attachment.result = result;
        if attachment.addresses().is_empty() {
            return Err(Error::NoAddress);
        }
        Ok(())
    }

    /// Runs DEL in reverse order, also past a failure, and returns the first error. May be repeated.
    pub async fn del(&self, attachment: &Attachment) -> Result<(), Error> {
        if attachment.result.is_none() {
            orphans::stop(&attachment.id).await;
        }
        // After a reboot the path may be a plain file, which programs refuse. Without a path they release the rest.
        let mounted = rustix::fs::statfs(&attachment.netns).is_ok_and(|fs| fs.f_type == NSFS_MAGIC);
        let netns = if mounted { &attachment.netns } else { Path::new("") };
        let mut outcome = Ok(());
        for plugin in attachment.plugins.iter().rev() {
            let deleted = self
                .run("DEL", plugin, attachment, netns, attachment.result_for_del())
                .await;
            outcome = outcome.and(deleted.map(drop));
        }
        outcome
    }

    async fn run(
        &self,
        verb: &'static str,
        plugin: &network::Plugin,
        attachment: &Attachment,
        netns: &Path,
        previous: Option<&Value>,
    ) -> Result<Vec<u8>, Error> {
        let mut command = Command::new(self.find(&plugin.program)?);
        command
            .env("CNI_COMMAND", verb)
            .env("CNI_CONTAINERID", &attachment.id)
            .env("CNI_NETNS", netns)
            .env("CNI_IFNAME", INTERFACE)
            .env("CNI_ARGS", &attachment.args)
            .env("CNI_PATH", self.search_path());
        let input = attachment.input(plugin, previous);
        program::run(command, input.as_bytes(), self.timeout)
            .await
            .map_err(|cause| plugin.error(verb, cause))
    }

    fn find(&self, program: &str) -> Result<PathBuf, Error> {
        let mut paths = self.bin_dirs.iter().map(|directory| directory.join(program));
        paths
            .find(|path| {
                path.metadata()
                    .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
            })
            .ok_or_else(|| Error::MissingProgram {
                program: program.to_owned(),
                directories: self.search_path().to_string_lossy().into_owned(),
            })
    }

    fn search_path(&self) -> OsString {
        let directories: Vec<_> = self.bin_dirs.iter().map(|path| path.as_os_str()).collect();
        directories.join(":".as_ref())
    }
}
