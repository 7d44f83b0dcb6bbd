//! Gathers the facts from files, and from programs that only list.

use super::daemon;
use super::processes::{self, entries, is_root, read};
use crate::login::Login;
use shoal_api_client::Client;
use shoal_api_types::backup::restic::bundled_with;
use shoal_node_core_doctor::{Daemon, Disk, Facts, Firewall, Kernel, Observed, Units, User, UserManager};
use shoal_node_core_host::conditions::Space;
use shoal_node_core_host::docker_paths;
use shoal_node_kubernetes::Programs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const PROGRAM_TIMEOUT: Duration = Duration::from_secs(30);
const SHOW_UNITS: &str = "systemctl show docker.service docker.socket shoald.service shoald.socket \
                          -p Id,LoadState,ActiveState,UnitFileState,Result,RequiredBy,WantedBy,BoundBy";
const SHOW_USER_UNITS: &str = "systemctl --user show shoald.service -p Id,Result";
const SWITCH_MARKER: &str = "/etc/systemd/system/docker.service.d/zz-shoal.conf";

pub async fn gather(client: &Client, socket: &Path, data_root: Option<&str>) -> Facts {
    let mut facts = Facts {
        kernel: kernel().await,
        firewall: firewall().await,
        restic: restic().await,
        now: crate::format::unix_now(),
        ..Facts::default()
    };
    let login = Login::current();
    let rootless = login.as_ref().filter(|login| {
        socket == login.paths.socket || socket.metadata().is_ok_and(|found| found.uid() == login.user.uid)
    });
    if let Some(login) = &login {
        facts.user = Some(user(login, rootless.is_some()).await);
    }
    if has_systemd() {
        facts.units = output(rootless.map_or(SHOW_UNITS, |_| SHOW_USER_UNITS), Units).await;
        facts.clock = output("timedatectl show", String::from).await;
    }
    facts.docker.pid = processes::find("dockerd");
    facts.docker.is_switched = Path::new(SWITCH_MARKER).exists();
    let would_start = |units: &Units| {
        units.starts_on_demand("shoald") || (units.starts_on_demand("docker") && !facts.docker.is_switched)
    };
    let mut configured = None;
    if !(socket.ends_with("run/docker.sock") && facts.units.known().is_some_and(would_start)) {
        (facts.daemon, configured) = daemon::query(client).await;
    }
    if !matches!(facts.daemon, Daemon::Running(_)) {
        (facts.config, configured) = daemon::configuration(rootless);
    }
    let default = rootless.map_or(Path::new("/var/lib/shoal"), |login| &login.paths.data_root);
    let data_root = data_root.or(configured.as_deref()).map_or(default, Path::new);
    facts.disk = observed(disk(data_root));
    facts.docker.data = observed(dockers_data(data_root));
    facts.listeners = facts
        .cluster_ports()
        .into_iter()
        .filter_map(processes::listener)
        .collect();
    facts
}

pub async fn gather_for_rootless(login: &Login) -> Facts {
    Facts {
        kernel: kernel().await,
        disk: observed(disk(&login.paths.data_root)),
        user: Some(user(login, true).await),
        ..Facts::default()
    }
}

fn has_systemd() -> bool {
    Path::new("/run/systemd/system").exists()
}

async fn user(login: &Login, is_rootless: bool) -> User {
    let (name, uid) = (&login.user.name, login.user.uid);
    let mut manager = None;
    if has_systemd() {
        let timeout = output(
            &format!("systemctl show user@{uid}.service --value -p TimeoutStopUSec"),
            String::from,
        )
        .await;
        let controllers =
            format!("/sys/fs/cgroup/user.slice/user-{uid}.slice/user@{uid}.service/cgroup.controllers");
        manager = Some(UserManager {
            lingers: Path::new("/var/lib/systemd/linger").join(name).exists(),
            controllers: std::fs::read_to_string(controllers).ok(),
            stop_timeout: timeout.known().cloned().unwrap_or_default(),
        });
    }
    User {
        name: name.clone(),
        is_rootless,
        config_file: login.paths.config_file.display().to_string(),
        problems: login.unmet_conditions(),
        manager,
    }
}

fn observed<T>(result: io::Result<T>) -> Observed<T> {
    match result {
        Ok(value) => Observed::Known(value),
        Err(error) if error.kind() == ErrorKind::NotFound => Observed::Absent,
        Err(error) if error.kind() == ErrorKind::PermissionDenied && !is_root() => Observed::NeedsRoot,
        Err(error) => Observed::Failed(error.to_string()),
    }
}

async fn output<T>(line: &str, parse: fn(String) -> T) -> Observed<T> {
    output_of(Programs::from_environment().command(line), line, parse).await
}

async fn output_of<T>(command: Command, line: &str, parse: fn(String) -> T) -> Observed<T> {
    let mut command = tokio::process::Command::from(command);
    match tokio::time::timeout(PROGRAM_TIMEOUT, command.kill_on_drop(true).output()).await {
        Err(_) => Observed::Failed(format!("`{line}` did not end within {PROGRAM_TIMEOUT:?}")),
        Ok(Ok(ended)) if !ended.status.success() => Observed::Failed(format!(
            "`{line}` failed: {}",
            String::from_utf8_lossy(&ended.stderr).trim()
        )),
        Ok(ended) => observed(ended.map(|ended| parse(String::from_utf8_lossy(&ended.stdout).into()))),
    }
}

async fn restic() -> Observed<String> {
    let bundled = std::env::current_exe().ok().and_then(|own| bundled_with(&own));
    let mut command = Command::new(bundled.filter(|path| path.exists()).unwrap_or("restic".into()));
    command.arg("version");
    output_of(command, "restic version", String::from).await
}

async fn kernel() -> Kernel {
    let release = read("/proc/sys/kernel/osrelease").trim().to_owned();
    let modules = Path::new("/lib/modules").join(&release);
    let config = match std::fs::read_to_string(format!("/boot/config-{release}")) {
        Ok(text) => Some(text),
        Err(_) => output("gzip -dc /proc/config.gz", String::from)
            .await
            .known()
            .cloned(),
    };
    let mut cgroup_controllers: Vec<String> = read("/sys/fs/cgroup/cgroup.controllers")
        .split_whitespace()
        .map(Into::into)
        .collect();
    let v1 = entries("/sys/fs/cgroup").filter(|tree| tree.join("tasks").is_file());
    cgroup_controllers.extend(v1.filter_map(|tree| Some(tree.file_name()?.to_str()?.to_owned())));
    let modprobe =
        entries("/etc/modprobe.d").filter(|file| file.extension().is_some_and(|end| end == "conf"));
    Kernel {
        loaded: read("/proc/modules") + &read(modules.join("modules.builtin")),
        installed: std::fs::read_to_string(modules.join("modules.dep")).ok(),
        modprobe: modprobe.map(|file| read(file) + "\n").collect(),
        release,
        config,
        cgroup_controllers,
    }
}

async fn firewall() -> Firewall {
    let list = async |is_used: bool, line: &str| match (is_used, is_root()) {
        (false, _) => Observed::Absent,
        (true, false) => Observed::NeedsRoot,
        (true, true) => output(line, String::from).await,
    };
    Firewall {
        nftables: list(true, "nft list ruleset").await,
        iptables: list(true, "iptables-save").await,
        ufw: list(
            read("/etc/ufw/ufw.conf").contains("ENABLED=yes"),
            "ufw status verbose",
        )
        .await,
        firewalld: list(
            processes::find("firewalld").is_some(),
            "firewall-cmd --list-all-zones",
        )
        .await,
    }
}

/// Before the first start, the file system on which the data root will be created.
fn disk(data_root: &Path) -> io::Result<Disk> {
    let path = std::path::absolute(data_root)?;
    let existing = path
        .ancestors()
        .find(|path| path.try_exists().unwrap_or(true))
        .unwrap_or(&path);
    let found = rustix::fs::statvfs(existing)?;
    Ok(Disk {
        magic: rustix::fs::statfs(existing)?.f_type as u32,
        space: Space {
            path: path.display().to_string(),
            bytes: found.f_blocks.saturating_mul(found.f_frsize),
            free_bytes: found.f_bavail.saturating_mul(found.f_frsize),
            inodes: found.f_files,
            free_inodes: found.f_favail,
            read_only: found.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY),
        },
    })
}

fn dockers_data(data_root: &Path) -> io::Result<Vec<String>> {
    let list = |directory: &Path| -> io::Result<Vec<String>> {
        let first = std::fs::read_dir(directory)?.take(docker_paths::NAMES_NEEDED);
        first
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect()
    };
    let mut stale = Vec::new();
    for tree in docker_paths::TREES {
        let path = Path::new(docker_paths::ROOT).join(tree);
        // It may be a link to our own.
        if path.try_exists()?
            && Some(path.canonicalize()?) != data_root.join(tree).canonicalize().ok()
            && !list(&path)?.is_empty()
            && docker_paths::has_data(&path, &list)
        {
            stale.push(path.display().to_string());
        }
    }
    Ok(stale)
}
