//! Programs of the host that a specification has run while its container is made (OCI's hooks). Vendors' descriptions of
//! devices ask for them: they put links to drivers into the root, and renew the linker's cache there.
//!
//! All run after the mounts are made and before the process enters its root: first `prestart` and `createRuntime` on the host,
//! then `createContainer` in the container's namespaces. Others are not run, and the engine refuses them.

use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use oci_spec::runtime::{Hook, Hooks, Spec};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::error::{Error, Result};

/// For those that name no limit.
const LIMIT: Duration = Duration::from_secs(60);
/// Between two looks at a program that says nothing.
const LOOK: Duration = Duration::from_millis(100);
/// Of what it says where it fails.
const WORDS_MAX: usize = 4096;
const CONFIG: &str = "config.json";
const ROOT: &str = "rootfs";

/// Where hooks find out about the container.
#[derive(Clone, Copy, Debug)]
pub struct Bundle<'a> {
    pub id: &'a str,
    /// Gets `config.json` if there are hooks.
    pub dir: &'a Path,
}

/// Those that the container's own process runs.
pub(crate) struct CreateHooks {
    hooks: Vec<Hook>,
    /// The parent runs hooks first, and the process waits for that.
    pub after_host: bool,
    id: String,
    bundle: PathBuf,
    /// Where the root is attached meanwhile.
    pub root: PathBuf,
}

/// None without hooks. `temporary_root` is where the root is attached if the container's user cannot get to the bundle.
pub(crate) fn prepare(
    spec: &Spec,
    bundle: Bundle<'_>,
    temporary_root: Option<&Path>,
) -> Result<Option<CreateHooks>> {
    let Some(all) = spec.hooks() else { return Ok(None) };
    let hooks = all.create_container().clone().unwrap_or_default();
    let after_host = on_host(all).iter().any(|(_, hooks)| !hooks.is_empty());
    if hooks.is_empty() && !after_host {
        return Ok(None);
    }
    let root = temporary_root.map_or_else(|| bundle.dir.join(ROOT), Path::to_owned);
    let mut described = spec.clone();
    if let Some(described_root) = described.root_mut() {
        described_root.set_path(root.clone());
    }
    // These mounts carry secrets in their options, which must not reach a file.
    if let Some(mounts) = described.mounts_mut() {
        mounts.retain(|mount| mount.typ().as_deref() != Some(crate::content::KIND));
    }
    let text = serde_json::to_vec(&described)
        .map_err(|e| Error::new(format!("encode the container's configuration: {e}")))?;
    let config = bundle.dir.join(CONFIG);
    std::fs::create_dir_all(&root)
        .and_then(|()| std::fs::write(&config, text))
        .map_err(|e| Error::new(format!("write {}: {e}", config.display())))?;
    Ok(Some(CreateHooks {
        hooks,
        after_host,
        id: bundle.id.to_owned(),
        bundle: bundle.dir.to_owned(),
        root,
    }))
}

impl CreateHooks {
    /// In the container's process.
    pub fn run(&self) -> Result<()> {
        let bundle = Bundle {
            id: &self.id,
            dir: &self.bundle,
        };
        run_all(
            &self.hooks,
            "createContainer",
            &state(bundle, "creating", std::process::id()),
        )
    }
}

/// The hooks that run on the host, by kind, in their order.
fn on_host(hooks: &Hooks) -> [(&'static str, &[Hook]); 2] {
    #[allow(deprecated)]
    let kinds = [
        ("prestart", hooks.prestart()),
        ("createRuntime", hooks.create_runtime()),
    ];
    kinds.map(|(kind, hooks)| (kind, hooks.as_deref().unwrap_or_default()))
}

/// Runs the host's hooks while `pid` waits.
pub(crate) fn run_on_host(spec: &Spec, bundle: Bundle<'_>, pid: u32) -> Result<()> {
    let state = state(bundle, "creating", pid);
    let mut kinds = spec.hooks().iter().flat_map(on_host);
    kinds.try_for_each(|(kind, hooks)| run_all(hooks, kind, &state))
}

/// What each program reads.
fn state(bundle: Bundle<'_>, status: &str, pid: u32) -> String {
    serde_json::json!({
        "ociVersion": "1.2.0", "id": bundle.id, "status": status, "pid": pid, "bundle": bundle.dir, "annotations": {}
    })
    .to_string()
}

fn run_all(hooks: &[Hook], kind: &str, state: &str) -> Result<()> {
    hooks.iter().try_for_each(|hook| {
        run(hook, state).map_err(|why| {
            Error::new(format!(
                "error running {kind} hook {}: {why}",
                hook.path().display()
            ))
        })
    })
}

fn run(hook: &Hook, state: &str) -> std::result::Result<(), String> {
    let mut command = Command::new(hook.path());
    if let Some((name, rest)) = hook.args().as_deref().and_then(<[String]>::split_first) {
        command.arg0(name).args(rest);
    }
    let env = hook
        .env()
        .iter()
        .flatten()
        .filter_map(|pair| pair.split_once('='));
    command
        .env_clear()
        .envs(env)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|e| e.to_string())?;
    if let Some(mut input) = child.stdin.take() {
        // One that does not care reads nothing.
        let _ = input.write_all(state.as_bytes());
    }
    let seconds = hook.timeout().and_then(|limit| u64::try_from(limit).ok());
    let limit = seconds
        .filter(|limit| *limit > 0)
        .map_or(LIMIT, Duration::from_secs);
    let said = listen(&mut child, limit);
    let Some(said) = said else {
        let _ = child.kill();
        let _ = child.wait();
        return Err(format!("timed out after {limit:?}"));
    };
    let status = child.wait().map_err(|e| e.to_string())?;
    match status.success() {
        true => Ok(()),
        false => Err(format!("{status}: {}", String::from_utf8_lossy(&said).trim())),
    }
}

/// What it says until it ends; None if it does not in time.
fn listen(child: &mut Child, limit: Duration) -> Option<Vec<u8>> {
    let (mut said, until) = (Vec::new(), Instant::now() + limit);
    let mut errors = child.stderr.take();
    while Instant::now() < until {
        let Some(stream) = &mut errors else {
            match child.try_wait() {
                Ok(None) => std::thread::sleep(LOOK / 10),
                _ => return Some(said),
            }
            continue;
        };
        let pause = Timespec {
            tv_sec: 0,
            tv_nsec: i64::from(LOOK.subsec_nanos()),
        };
        let ready = poll(
            &mut [PollFd::from_borrowed_fd(stream.as_fd(), PollFlags::IN)],
            Some(&pause),
        );
        if !matches!(ready, Ok(count) if count > 0) {
            // What it left behind may hold the stream open for ever.
            if !matches!(child.try_wait(), Ok(None)) {
                return Some(said);
            }
            continue;
        }
        let mut piece = [0; 1024];
        match stream.read(&mut piece) {
            Ok(count) if count > 0 => {
                let room = WORDS_MAX.saturating_sub(said.len()).min(count);
                said.extend_from_slice(&piece[..room]);
            }
            _ => errors = None,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hook(script: &str, timeout: i64) -> Hook {
        let hook = serde_json::json!({
            "path": "/bin/sh", "args": ["sh", "-c", script], "env": ["A=b"], "timeout": timeout
        });
        serde_json::from_value(hook).expect("a hook")
    }

    #[test]
    fn hooks_get_the_state_and_fail_in_their_own_words() {
        run(&hook("read -r state; test \"$state$A\" = xb", 10), "x\n").expect("it agrees");
        let why = run(&hook("echo no such driver >&2; exit 3", 10), "").expect_err("it fails");
        assert!(
            why.contains("exit status: 3") && why.ends_with("no such driver"),
            "{why}"
        );
        let why = run(&hook("sleep 60", 1), "").expect_err("it hangs");
        assert!(why.contains("timed out after 1s"), "{why}");
        run(&hook("sleep 60 & exit 0", 10), "").expect("what it leaves behind is not waited for");
    }
}
