//! The checks before `up` changes anything, and the list of what it will change.

use super::daemon::Daemon;
use super::files;
use super::host::{self, Firewall, KUBELET_DIRECTORY, Snapshot, Sysctl};
use super::kubelet::{self, Service};
use super::programs::{KUBERNETES, Programs, is_executable};
use super::state::{Phase, State};
use anyhow::{Error, Result, bail, ensure};
use shoal_node_core_kubernetes::kubeadm::{Options, Version, check_versions};
use shoal_node_core_kubernetes::network::{API_PORT, BRIDGE, CNI_FILE, CNI_PLUGINS, KUBELET_PORT, Network};
use shoal_node_core_kubernetes::{NAME, STATE_DIRECTORY, status};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};

/// The ports of the API server, etcd, kubelet, kube-proxy, the controller manager and the scheduler.
const PORTS: [u16; 10] = [
    API_PORT,
    2379,
    2380,
    2381,
    10248,
    KUBELET_PORT,
    10249,
    10256,
    10257,
    10259,
];

/// A package manager, its install command, and its packages of `ip` and of the CNI plugins.
const PACKAGE_MANAGERS: [[&str; 4]; 5] = [
    ["apt-get", "install", "iproute2", "containernetworking-plugins"],
    ["dnf", "install", "iproute", "containernetworking-plugins"],
    ["zypper", "install", "iproute2", "cni-plugins"],
    ["pacman", "-S", "iproute2", "cni-plugins"],
    ["apk", "add", "iproute2", "cni-plugins"],
];

/// Checks the host, and returns the state of a cluster that is yet to be created.
pub fn inspect(daemon: &Daemon, options: Options) -> Result<State> {
    let programs = Programs::from_environment();
    check_installed(&programs, daemon)?;
    check_no_cluster(daemon)?;
    daemon.check_editable()?;
    check_cgroups()?;
    options
        .network
        .check_routes(&programs.run("ip -4 route show table all")?)
        .map_err(Error::msg)?;
    let version_of = |line| Version::find(&programs.run(line)?).map_err(Error::msg);
    let version = version_of("kubeadm version -o short")?;
    check_versions(version, version_of("kubelet --version")?).map_err(Error::msg)?;
    let cni_file = daemon.cni_conf_dir.join(CNI_FILE);
    Ok(State {
        phase: Phase::Empty,
        version,
        addons: status::addons(&options.overrides),
        options,
        data_root: daemon.data_root.clone(),
        cri_socket: daemon.cri_socket.clone(),
        service: Service::detect(&programs),
        before: Snapshot::take(&[
            &cni_file,
            &daemon.config_file,
            &daemon.cri_socket,
            Path::new(kubelet::DROP_IN),
        ])?,
        firewalls: Firewall::active(&programs),
        kubeconfigs: Vec::new(),
        pulled: Default::default(),
        cni_file,
        programs,
    })
}

/// Reports everything that is missing at once.
pub fn check_installed(programs: &Programs, daemon: &Daemon) -> Result<()> {
    let mut missing = Vec::new();
    let kubernetes: Vec<&str> = KUBERNETES
        .into_iter()
        .filter(|name| !programs.has(name))
        .collect();
    if !kubernetes.is_empty() {
        missing.push(format!(
            "{} (1.31 or later) on PATH. Install the packages of these names from Kubernetes' repository:\n      \
             https://kubernetes.io/docs/setup/production-environment/tools/kubeadm/install-kubeadm/\n    \
             or from conda-forge: kubernetes-server kubernetes-node kubernetes-client\n    \
             If they are only on your own PATH: sudo env \"PATH=$PATH\" shoal kubernetes up",
            kubernetes.join(", ")
        ));
    }
    let [manager, install, ip, cni] = PACKAGE_MANAGERS
        .into_iter()
        .find(|[name, ..]| programs.has(name))
        .unwrap_or(PACKAGE_MANAGERS[0]);
    let modprobe = (!host::has_bridge_netfilter()).then_some(("modprobe", "kmod"));
    for (program, package) in [("ip", ip), ("nft", "nftables"), ("iptables", "iptables")]
        .into_iter()
        .chain(modprobe)
    {
        if !programs.has(program) {
            missing.push(format!("{program}: {manager} {install} {package}"));
        }
    }
    let lacks = |name: &&str| {
        !daemon
            .cni_bin_dirs
            .iter()
            .any(|directory| is_executable(&directory.join(name)))
    };
    let plugins: Vec<&str> = CNI_PLUGINS.into_iter().filter(lacks).collect();
    if !plugins.is_empty() {
        let directories: Vec<_> = daemon
            .cni_bin_dirs
            .iter()
            .map(|path| path.to_string_lossy())
            .collect();
        missing.push(format!(
            "the CNI plugins {} in {}: {manager} {install} {cni}",
            plugins.join(", "),
            directories.join(" or ")
        ));
    }
    ensure!(
        missing.is_empty(),
        "Kubernetes needs programs that this host lacks:\n  - {}",
        missing.join("\n  - ")
    );
    Ok(())
}

fn check_no_cluster(daemon: &Daemon) -> Result<()> {
    let has_extension = |path: &Path, known: &[&str]| {
        path.extension()
            .is_some_and(|found| known.iter().any(|known| found == *known))
    };
    let kubelet = Path::new(KUBELET_DIRECTORY);
    // `kubeadm reset`, which `down` runs, would delete all of these.
    let mut traces = files::entries("/etc/kubernetes")
        .into_iter()
        .filter(|path| has_extension(path, &["conf"]))
        .chain(
            ["/etc/kubernetes/manifests", "/etc/kubernetes/pki"]
                .iter()
                .flat_map(files::entries),
        )
        .chain(files::entries(kubelet.join("pods")))
        .chain(["config.yaml", "pki/kubelet-client-current.pem"].map(|name| kubelet.join(name)));
    if let Some(trace) = traces.find(|path| path.exists()) {
        bail!(
            "this host has a Kubernetes node that Shoal did not create ({} exists); nothing was changed.\n\
             If you no longer need it, remove it with the tool that created it, such as `kubeadm reset`.",
            trace.display()
        );
    }
    if let Some(port) = PORTS.into_iter().find(|port| is_port_taken(*port)) {
        bail!(
            "Kubernetes needs TCP port {port}, which is in use: `ss -ltnp sport = {port}` shows the program"
        );
    }
    let precedes = |path: &PathBuf| {
        has_extension(path, &["conf", "conflist", "json"]) && *path <= daemon.cni_conf_dir.join(CNI_FILE)
    };
    if let Some(other) = files::entries(&daemon.cni_conf_dir).into_iter().find(precedes) {
        bail!(
            "{} would be used instead of the cluster's pod network: move it away",
            other.display()
        );
    }
    Ok(())
}

/// kubelet would exit, and kubeadm would wait for it until the timeout.
fn check_cgroups() -> Result<()> {
    let root = Path::new("/sys/fs/cgroup");
    let unified = files::read(root.join("cgroup.controllers"))?.unwrap_or_default();
    for name in ["cpu", "cpuset", "memory", "pids"] {
        ensure!(
            unified.split_whitespace().any(|found| found == name) || root.join(name).join("tasks").exists(),
            "kubelet needs the cgroup controller {name}, which this host lacks: enable it on the kernel's command line, or delegate it to this container"
        );
    }
    Ok(())
}

/// CoreDNS forwards to the host's name servers. kubeadm knows how to bypass systemd-resolved's, but no other on loopback.
pub fn warn_of_local_resolver(options: &Options) {
    let text = shoal_node_os::file::read_text("/etc/resolv.conf").unwrap_or_default();
    let mut servers = text
        .lines()
        .filter_map(|line| Some(line.strip_prefix("nameserver")?.trim()));
    if servers.all(|server| server == "::1" || (server.starts_with("127.") && server != "127.0.0.53"))
        && options
            .overrides
            .iter()
            .all(|document| document["resolvConf"].is_null())
    {
        eprintln!(
            "WARNING: /etc/resolv.conf has no name server that pods can reach, so cluster DNS will fail.\n\
             Name another file as kubelet's resolvConf, with --kubeadm-config.\n"
        );
    }
}

pub fn is_port_taken(port: u16) -> bool {
    TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))
        .is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
}

pub fn print_changes(state: &State, daemon: &Daemon) {
    let Network { pods, services } = state.options.network;
    let mut rows = Vec::new();
    if !daemon.cri_configured {
        rows.push(format!(
            "daemon\tadds \"cri-socket\" to {} and reloads; containers keep running",
            daemon.config_file.display()
        ));
    }
    rows.push(format!("kubelet\t{}", state.service.describe()));
    rows.push(format!(
        "network\tbridge {BRIDGE} with pods in {pods}, services in {services}, and nftables rules"
    ));
    if !host::has_bridge_netfilter() {
        rows.push(
            "module\tloads br_netfilter, which subjects all bridges to the firewall until the next boot"
                .into(),
        );
    }
    rows.extend(state.firewalls.iter().map(|firewall| firewall.describe()));
    for Sysctl { name, old, new } in &state.before.sysctls {
        let effect = if name == "kernel.panic_on_oops" {
            ": a kernel oops reboots the host"
        } else {
            ""
        };
        rows.push(format!("sysctl\t{name}={new} (now {old}){effect}"));
    }
    rows.push(format!(
        "files\t/etc/kubernetes, {KUBELET_DIRECTORY}, {STATE_DIRECTORY}, /var/log/{{pods,containers}},"
    ));
    rows.push(format!("\t{}", state.cni_file.display()));
    rows.extend(state.kubeconfigs.iter().map(|target| {
        format!(
            "kubeconfig\tadds and selects the context {NAME:?} in {}",
            target.path.display()
        )
    }));
    let cells = rows.iter().map(|row| row.split_once('\t').unwrap_or(("", row)));
    let table: String = cells
        .map(|(kind, change)| format!("  {kind:12} {change}\n"))
        .collect();
    println!(
        "Kubernetes {} makes these changes to this host, until `shoal kubernetes down`:\n{}",
        state.version, table
    );
}
