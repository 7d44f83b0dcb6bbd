//! User namespaces of containers: whose subordinate ids they get.

use crate::error::{Result, failed, io, rejected};
use crate::host::{self, Host};
use crate::state::Record;
use parking_lot::Mutex;
use shoal_node_core_host::subids::{self, Files, IdMap};
use shoal_node_os::file;
use std::path::Path;

const SUBUID: &str = "/etc/subuid";
const SUBGID: &str = "/etc/subgid";

/// Completes "a rootless node …".
pub const NO_REMAPPING: &str = "has no further ids for userns-remap or --userns private (remove the option: its containers are in a user namespace already)";

/// The daemon's mapping (`userns-remap`), and the one for containers that ask for a user namespace themselves.
pub struct Subids {
    /// Of every container that does not opt out.
    daemon: Option<IdMap>,
    asked: Mutex<Option<IdMap>>,
    /// Number and name of the kernel.
    kernel: ((u32, u32), String),
}

impl Subids {
    /// Blocks. `remap` as `--userns-remap` has it; empty is none.
    pub fn open(remap: &str, host: &Host) -> Result<Subids> {
        let kernel = (host.kernel, host.kernel_release.clone());
        let daemon = match remap {
            "" => None,
            remap => {
                host.admit(|_| [NO_REMAPPING.into()])?;
                host::user_namespaces(kernel.0, &kernel.1)?;
                Some(resolve(remap)?)
            }
        };
        Ok(Subids {
            asked: Mutex::new(daemon.clone()),
            daemon,
            kernel,
        })
    }

    pub fn remaps(&self) -> bool {
        self.daemon.is_some()
    }

    /// Of a container in this mode: `host`, `private`, or what the daemon does.
    pub fn of(&self, record: &Record) -> Result<Option<IdMap>> {
        if let Some(sandbox) = record.sandbox() {
            return Ok(sandbox.id_map());
        }
        match record.host.userns_mode.as_str() {
            "host" => Ok(None),
            "private" => {
                host::user_namespaces(self.kernel.0, &self.kernel.1)?;
                let mut asked = self.asked.lock();
                let ids = match asked.take() {
                    Some(ids) => ids,
                    None => resolve("default")?,
                };
                *asked = Some(ids.clone());
                Ok(Some(ids))
            }
            _ => Ok(self.daemon.clone()),
        }
    }
}

fn resolve(remap: &str) -> Result<IdMap> {
    if remap == "default" {
        set_aside(SUBUID)?;
        set_aside(SUBGID)?;
    }
    let text = |path: &str| match crate::files::host_text(path) {
        Ok(text) => Ok(text),
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
        Err(e) => Err(io("read", path)(e)),
    };
    let (passwd, group) = (text("/etc/passwd")?, text("/etc/group")?);
    let (subuid, subgid) = (text(SUBUID)?, text(SUBGID)?);
    let files = Files {
        passwd: &passwd,
        group: &group,
        subuid: &subuid,
        subgid: &subgid,
    };
    subids::resolve(remap, files).map_err(rejected)
}

/// Ids for `default` are written down where others look before they take some. No user is made for them: the kernel
/// knows numbers only.
fn set_aside(path: &str) -> Result<()> {
    let text = crate::files::host_text(path).or_else(|e| match e.kind() {
        std::io::ErrorKind::NotFound => Ok(String::new()),
        _ => Err(e),
    });
    let Some(line) = subids::set_aside(&text.map_err(io("read", path))?) else {
        return Ok(());
    };
    let (file, line) = (Path::new(path), line.as_bytes());
    let written = file::append(file, line).or_else(|e| match e.kind() {
        std::io::ErrorKind::NotFound => file::create(file, line, 0o644),
        _ => Err(e),
    });
    written.map_err(|e| failed(format!("reserve subordinate ids in {path}"), e))
}
