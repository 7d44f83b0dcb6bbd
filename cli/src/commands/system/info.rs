//! `info`.

use crate::format::{Template, binary_size, lower_title, types};
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use anyhow::Result;
use clap::ArgMatches;
use serde_json::{Value as Json, json};
use shoal_api_types::durations;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["system", "info"],
        also: &[&["info"]],
        about: "Summarize the daemon, its host and its cluster",
        args: |c| c.arg(one("format", "string", "Output format: 'json' or a Go template").short('f')),
        run: |s, m| Box::pin(info(s, m)),
    }
}

async fn info(s: &Session, m: &ArgMatches) -> Result<u8> {
    let template = Template::of_flag(text(m, "format"))?;
    let mut info: Json = s.client_for_output().get("/info").await?;
    if let Some(template) = template {
        let mut client = super::version::describe_client(s);
        client["Debug"] = json!(false);
        // This starts every plugin, which templates about the daemon need not wait for.
        let format = text(m, "format").unwrap_or_default().replace(' ', "");
        if format == "json"
            || ["ClientInfo", "json.}}", ".|json"]
                .iter()
                .any(|part| format.contains(part))
        {
            client["Plugins"] = crate::plugins::describe_all().into();
        }
        if let Some(info) = info.as_object_mut() {
            info.insert("ClientInfo".into(), client);
        }
        let text = template.render(types::INFO, &info);
        if text.is_ok() || is_docker() {
            println!("{}", text.as_deref().unwrap_or_default());
        }
        return text.map(|_| 0);
    }
    let show = |fields: &[(&str, &str)]| {
        for (title, key) in fields {
            match &info[key] {
                Json::String(text) => println!(" {title}: {text}"),
                other => println!(" {title}: {other}"),
            }
        }
    };
    println!(
        "Client:\n Version:    {}\n Context:    {}\n Debug Mode: false",
        env!("CARGO_PKG_VERSION"),
        s.context
    );
    if is_docker() {
        let plugins = crate::plugins::describe_all()
            .into_iter()
            .filter(|plugin| plugin["Err"].is_null());
        let describe = |plugin: Json| {
            let [name, about, vendor, version, path] =
                ["Name", "ShortDescription", "Vendor", "Version", "Path"].map(|key| plugin[key].text());
            format!("{name}: {about} ({vendor})\n    Version:  {version}\n    Path:     {path}")
        };
        print_list("Plugins", plugins.map(describe));
    }
    println!("\nServer:");
    show(&[
        ("Containers", "Containers"),
        (" Running", "ContainersRunning"),
        (" Paused", "ContainersPaused"),
        (" Stopped", "ContainersStopped"),
        ("Images", "Images"),
        ("Server Version", "ServerVersion"),
        ("Storage Driver", "Driver"),
    ]);
    for pair in info["DriverStatus"].items() {
        println!("  {}: {}", pair[0].text(), pair[1].text());
    }
    show(&[
        ("Logging Driver", "LoggingDriver"),
        ("Cgroup Driver", "CgroupDriver"),
        ("Cgroup Version", "CgroupVersion"),
    ]);
    println!(" Plugins:");
    for key in ["Volume", "Network", "Authorization", "Log"] {
        let names: Vec<_> = info["Plugins"][key].texts().collect();
        if !names.is_empty() || key != "Authorization" {
            println!("  {key}: {}", names.join(" "));
        }
    }
    print_list("CDI spec directories", info["CDISpecDirs"].texts());
    let device = |device: &Json| format!("{}: {}", device["Source"].text(), device["ID"].text());
    print_list(
        "Discovered Devices",
        info["DiscoveredDevices"].items().map(device),
    );
    let swarm = &info["Swarm"];
    println!(
        " Swarm: {}",
        swarm["LocalNodeState"].as_str().unwrap_or("inactive")
    );
    if swarm["LocalNodeState"] == "active" {
        let manager = crate::commands::swarm::role::is_manager(s, &info).await?;
        println!("  NodeID: {}", swarm["NodeID"].text());
        println!("  Is Manager: {manager}");
        if !manager {
            println!("  Forwards To Managers: {}", swarm["ControlAvailable"] == true);
        }
        if let Some(id) = swarm["Cluster"]["ID"].as_str() {
            println!("  ClusterID: {id}");
        }
        if swarm["ControlAvailable"] == true {
            println!("  Managers: {}\n  Nodes: {}", swarm["Managers"], swarm["Nodes"]);
        }
        if is_docker() && swarm["Cluster"].is_object() {
            print_cluster(&swarm["Cluster"]);
        }
        println!("  Node Address: {}", swarm["NodeAddr"].text());
        println!("  Manager Addresses:");
        for manager in swarm["RemoteManagers"].items() {
            println!("   {}", manager["Addr"].text());
        }
    }
    let runtimes: Vec<&str> = info["Runtimes"].fields().map(|(name, _)| name.as_str()).collect();
    println!(" Runtimes: {}", runtimes.join(" "));
    show(&[
        ("Default Runtime", "DefaultRuntime"),
        ("Init Binary", "InitBinary"),
    ]);
    for (title, key) in [
        ("containerd", "ContainerdCommit"),
        ("runc", "RuncCommit"),
        ("init", "InitCommit"),
    ] {
        println!(" {title} version: {}", info[key]["ID"].text());
    }
    let options = Vec::from_iter(info["SecurityOptions"].texts());
    if !options.is_empty() {
        println!(" Security Options:");
    }
    for option in options {
        let mut fields = option.split(',').filter_map(|f| f.split_once('='));
        println!("  {}", fields.next().map_or(option, |(_, name)| name));
        fields.for_each(|(key, value)| println!("   {}: {value}", lower_title(key)));
    }
    show(&[
        ("Kernel Version", "KernelVersion"),
        ("Operating System", "OperatingSystem"),
        ("OSType", "OSType"),
        ("Architecture", "Architecture"),
        ("CPUs", "NCPU"),
    ]);
    println!(" Total Memory: {}", binary_size(info["MemTotal"].number()));
    show(&[
        ("Name", "Name"),
        ("ID", "ID"),
        ("Docker Root Dir", "DockerRootDir"),
        ("Debug Mode", "Debug"),
    ]);
    if info["Debug"] == true {
        show(&[
            (" File Descriptors", "NFd"),
            (" Goroutines", "NGoroutines"),
            (" System Time", "SystemTime"),
            (" EventsListeners", "NEventsListener"),
        ]);
    }
    for (title, key) in [
        ("HTTP Proxy", "HttpProxy"),
        ("HTTPS Proxy", "HttpsProxy"),
        ("No Proxy", "NoProxy"),
    ] {
        if info[key].as_str().is_some_and(|value| !value.is_empty()) {
            show(&[(title, key)]);
        }
    }
    print_list("Labels", info["Labels"].texts());
    show(&[("Experimental", "ExperimentalBuild")]);
    let registry = &info["RegistryConfig"];
    let insecure = registry["IndexConfigs"]
        .fields()
        .filter(|(_, index)| index["Secure"] == false);
    let ranges = registry["InsecureRegistryCIDRs"].texts();
    print_list(
        "Insecure Registries",
        insecure.map(|(name, _)| name.as_str()).chain(ranges),
    );
    print_list("Registry Mirrors", registry["Mirrors"].texts());
    show(&[("Live Restore Enabled", "LiveRestoreEnabled")]);
    if let Some(driver) = info["FirewallBackend"]["Driver"]
        .as_str()
        .filter(|_| !is_docker())
    {
        println!(" Firewall Backend: {driver}");
    }
    let pool = |pool: &Json| format!(" Base: {}, Size: {}", pool["Base"].text(), pool["Size"]);
    print_list(
        "Default Address Pools",
        info["DefaultAddressPools"].items().map(pool),
    );
    println!();
    print_warnings(&info, "");
    Ok(0)
}

#[rustfmt::skip]
fn print_cluster(cluster: &Json) {
    if cluster["DefaultAddrPool"].is_array() {
        let pools: String = cluster["DefaultAddrPool"].texts().flat_map(|pool| [pool, "  "]).collect();
        println!("  Default Address Pool: {pools}\n  SubnetSize: {}", cluster["SubnetSize"]);
    }
    let (spec, raft) = (&cluster["Spec"], &cluster["Spec"]["Raft"]);
    let duration = |nanos: &Json| durations::human(nanos.as_i64().unwrap_or(0) / 1_000_000_000);
    println!("  Data Path Port: {}", cluster["DataPathPort"]);
    println!("  Orchestration:\n   Task History Retention Limit: {}", spec["Orchestration"]["TaskHistoryRetentionLimit"].number());
    println!("  Raft:\n   Snapshot Interval: {}", raft["SnapshotInterval"].number());
    println!("   Number of Old Snapshots to Retain: {}", raft["KeepOldSnapshots"].number());
    println!("   Heartbeat Tick: {}\n   Election Tick: {}", raft["HeartbeatTick"], raft["ElectionTick"]);
    println!("  Dispatcher:\n   Heartbeat Period: {}", duration(&spec["Dispatcher"]["HeartbeatPeriod"]));
    println!("  CA Configuration:\n   Expiry Duration: {}", duration(&spec["CAConfig"]["NodeCertExpiry"]));
    println!("   Force Rotate: {}", spec["CAConfig"]["ForceRotate"].number());
    println!("  Autolock Managers: {}", spec["EncryptionConfig"]["AutoLockManagers"]);
    println!("  Root Rotation In Progress: {}", cluster["RootRotationInProgress"]);
}

/// Prints nothing for an empty list.
fn print_list(title: &str, items: impl Iterator<Item = impl std::fmt::Display>) {
    for (index, item) in items.enumerate() {
        if index == 0 {
            println!(" {title}:");
        }
        println!("  {item}");
    }
}
