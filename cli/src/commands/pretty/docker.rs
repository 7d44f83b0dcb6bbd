//! `inspect --pretty` under the name `docker`, with the titles and spacing that scripts search for.

use super::values::{cpus, plain, size};
use crate::format::{lower_title, since_now, times};
use crate::json::JsonExt;
use crate::leaf::Session;
use base64::prelude::*;
use serde_json::Value as Json;
use shoal_api_types::durations;
use std::collections::BTreeMap;

#[derive(Default)]
struct Lines(Vec<String>);

impl Lines {
    fn add(&mut self, title: &str, value: impl std::fmt::Display) {
        self.0.push(format!("{title}{value}"));
    }

    fn add_if_set(&mut self, title: &str, value: &Json, show: impl Fn(&Json) -> String) {
        if !value.is_null() {
            self.add(title, show(value));
        }
    }

    /// Adds nothing for an empty list.
    fn add_list(&mut self, title: &str, items: impl Iterator<Item = String>) {
        let items: String = items.map(|item| format!("\n{item}")).collect();
        if !items.is_empty() {
            self.add(title, items);
        }
    }

    fn add_map(&mut self, title: &str, map: &Json, indent: &str, separator: &str) {
        let entries = map.fields().map(|(key, value)| match value.text() {
            "" => format!("{indent}{key}"),
            value => format!("{indent}{key}{separator}{value}"),
        });
        self.add_list(title, entries);
    }
}

pub async fn summary(s: &Session, kind: &str, object: &Json) -> String {
    let mut lines = Lines::default();
    match kind {
        "service" => {
            let mut networks = Vec::new();
            for network in object["Spec"]["TaskTemplate"]["Networks"].items() {
                let id = network["Target"].text();
                // The ID serves where the user may not read the network.
                let found: Json = s.client.get(&format!("/networks/{id}")).await.unwrap_or_default();
                networks.push(found["Name"].as_str().unwrap_or(id).to_owned());
            }
            add_service(&mut lines, object, &networks);
        }
        "node" => add_node(&mut lines, object),
        "secret" => add_secret(&mut lines, object),
        _ => add_config(&mut lines, object),
    }
    lines.0.join("\n")
}

fn time(value: &Json) -> String {
    times::go_string(value.text()).to_lowercase()
}

fn duration(nanos: &Json) -> String {
    durations::format(std::time::Duration::from_nanos(nanos.as_u64().unwrap_or(0)))
}

fn join(list: &Json, separator: &str) -> String {
    list.texts().collect::<Vec<_>>().join(separator)
}

fn add_secret(out: &mut Lines, secret: &Json) {
    out.add("ID:              ", secret["ID"].text());
    out.add("Name:              ", secret["Spec"]["Name"].text());
    out.add_map("Labels:", &secret["Spec"]["Labels"], " - ", "=");
    out.add("Driver:            ", secret["Spec"]["Driver"]["Name"].text());
    out.add("Created at:        ", time(&secret["CreatedAt"]));
    out.add("Updated at:        ", time(&secret["UpdatedAt"]));
}

fn add_config(out: &mut Lines, config: &Json) {
    out.add("ID:\t\t\t", config["ID"].text());
    out.add("Name:\t\t\t", config["Spec"]["Name"].text());
    out.add_map("Labels:", &config["Spec"]["Labels"], " - ", "=");
    out.add("Created at:            \t", time(&config["CreatedAt"]));
    out.add("Updated at:            \t", time(&config["UpdatedAt"]));
    let data = BASE64_STANDARD.decode(config["Spec"]["Data"].text());
    out.add("Data:\n", String::from_utf8_lossy(&data.unwrap_or_default()));
}

#[rustfmt::skip]
fn add_node(out: &mut Lines, node: &Json) {
    let [spec, host, status, manager] = ["Spec", "Description", "Status", "ManagerStatus"].map(|key| &node[key]);
    let word = |value: &Json| lower_title(&value.text().to_lowercase());
    out.add("ID:\t\t\t", node["ID"].text());
    out.add_if_set("Name:\t\t\t", &spec["Name"], plain);
    out.add_map("Labels:", &spec["Labels"], " - ", "=");
    out.add("Hostname:              \t", host["Hostname"].text());
    out.add("Joined at:             \t", time(&node["CreatedAt"]));
    out.add("Status:\n State:\t\t\t", word(&status["State"]));
    out.add_if_set(" Message:              \t", &status["Message"], word);
    out.add(" Availability:         \t", word(&spec["Availability"]));
    out.add_if_set(" Address:\t\t", &status["Addr"], plain);
    if !manager.is_null() {
        out.add("Manager Status:\n Address:\t\t", manager["Addr"].text());
        out.add(" Raft Status:\t\t", word(&manager["Reachability"]));
        out.add(" Leader:\t\t", if manager["Leader"] == true { "Yes" } else { "No" });
    }
    out.add("Platform:\n Operating System:\t", host["Platform"]["OS"].text());
    out.add(" Architecture:\t\t", host["Platform"]["Architecture"].text());
    out.add("Resources:\n CPUs:\t\t\t", cpus(&host["Resources"]["NanoCPUs"]));
    out.add(" Memory:\t\t", size(&host["Resources"]["MemoryBytes"]));
    let mut plugins: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for plugin in host["Engine"]["Plugins"].items() {
        plugins.entry(plugin["Type"].text()).or_default().push(plugin["Name"].text());
    }
    out.add_list("Plugins:", plugins.iter().map(|(kind, names)| format!(" {kind}:\t\t{}", names.join(", "))));
    out.add("Engine Version:\t\t", host["Engine"]["EngineVersion"].text());
    out.add_map("Engine Labels:", &host["Engine"]["Labels"], " - ", "=");
    out.add_if_set("TLS Info:\n TrustRoot:\n", &host["TLSInfo"]["TrustRoot"], plain);
    out.add_if_set(" Issuer Subject:\t", &host["TLSInfo"]["CertIssuerSubject"], plain);
    out.add_if_set(" Issuer Public Key:\t", &host["TLSInfo"]["CertIssuerPublicKey"], plain);
}

#[rustfmt::skip]
fn add_service(out: &mut Lines, service: &Json, networks: &[String]) {
    let (spec, task, update) = (&service["Spec"], &service["Spec"]["TaskTemplate"], &service["UpdateStatus"]);
    out.add("\nID:\t\t", service["ID"].text());
    out.add("Name:\t\t", spec["Name"].text());
    out.add_map("Labels:", &spec["Labels"], " ", "=");
    let mode = ["Global", "Replicated"].into_iter().find(|mode| !spec["Mode"][mode].is_null());
    out.add("Service Mode:", mode.map(|mode| format!("\t{mode}")).unwrap_or_default());
    out.add_if_set(" Replicas:\t", &spec["Mode"]["Replicated"]["Replicas"], plain);
    if let Some(state) = update["State"].as_str() {
        let age = |time: &Json| since_now(time.text()) + " ago";
        out.add("UpdateStatus:\n State:\t\t", state);
        out.add_if_set(" Started:\t", &update["StartedAt"], age);
        if state == "completed" {
            out.add_if_set(" Completed:\t", &update["CompletedAt"], age);
        }
        out.add(" Message:\t", update["Message"].text());
    }
    out.add("Placement:", "");
    out.add_if_set(" Constraints:\t", &task["Placement"]["Constraints"], |all| format!("[{}]", join(all, " ")));
    out.add_if_set(" Preferences:   ", &task["Placement"]["Preferences"], |all| {
        let spreads = all.items().map(|one| format!("spread={}", one["Spread"]["SpreadDescriptor"].text()));
        format!("[{}]", join(&spreads.collect(), " "))
    });
    out.add_if_set(" Max Replicas Per Node:   ", &task["Placement"]["MaxReplicas"], plain);
    for (key, order) in [("UpdateConfig", " Update order:      "), ("RollbackConfig", " Rollback order:    ")] {
        let Some(config) = spec.get(key) else { continue };
        out.add(key, ":");
        out.add(" Parallelism:\t", &config["Parallelism"]);
        out.add_if_set(" Delay:\t\t", &config["Delay"], duration);
        out.add(" On failure:\t", config["FailureAction"].text());
        out.add_if_set(" Monitoring Period: ", &config["Monitor"], duration);
        out.add(" Max failure ratio: ", &config["MaxFailureRatio"]);
        out.add(order, config["Order"].text());
    }
    add_container(out, &task["ContainerSpec"]);
    add_logging_and_resources(out, task);
    if !networks.is_empty() {
        out.add("Networks: ", networks.join(" ") + " ");
    }
    out.add("Endpoint Mode:\t", spec["EndpointSpec"]["Mode"].text());
    out.add_if_set("Ports:", &service["Endpoint"]["Ports"], |ports| {
        let lines = ports.items().map(|port| {
            let rest = ["Protocol", "TargetPort", "PublishMode"].map(|key| format!("\n  {key} = {}", plain(&port[key])));
            format!("\n PublishedPort = {}{}", port["PublishedPort"].number(), rest.concat())
        });
        lines.collect::<String>() + " "
    });
    if let Some(check) = task["ContainerSpec"].get("Healthcheck") {
        out.add(" Healthcheck:\n  Interval = ", duration(&check["Interval"]));
        out.add("  Retries = ", check["Retries"].number());
        out.add("  StartPeriod =\t", duration(&check["StartPeriod"]));
        out.add("  Timeout =\t", duration(&check["Timeout"]));
        out.add_if_set("  Tests:\n\t Test = ", &check["Test"], |words| join(words, "\n\t Test = ") + " ");
    }
    out.add("", "");
}

#[rustfmt::skip]
fn add_container(out: &mut Lines, container: &Json) {
    out.add("ContainerSpec:\n Image:\t\t", container["Image"].text());
    out.add_if_set(" Args:\t\t", &container["Args"], |words| join(words, " ") + " ");
    out.add_if_set(" Env:\t\t", &container["Env"], |words| join(words, " ") + " ");
    out.add_if_set(" Dir:\t\t", &container["Dir"], plain);
    out.add_if_set(" Init:\t\t", &container["Init"], plain);
    out.add_if_set(" User: ", &container["User"], plain);
    out.add_list("Capabilities:", ["Add", "Drop"].into_iter().filter_map(|change| {
        Some(format!(" {change}: {}", join(container.get(format!("Capability{change}"))?, ", ")))
    }));
    out.add_map("SysCtls:", &container["Sysctls"], " ", ": ");
    out.add_list("Ulimits:", container["Ulimits"].items().map(|limit| {
        format!(" {}: {}:{}", limit["Name"].text(), limit["Soft"], limit["Hard"])
    }));
    out.add_list("Mounts:", container["Mounts"].items().map(|mount| {
        let [target, source, kind] = ["Target", "Source", "Type"].map(|key| mount[key].text());
        format!(" Target:\t{target}\n  Source:\t{source}\n  ReadOnly:\t{}\n  Type:\t\t{kind}", mount["ReadOnly"] == true)
    }));
    for (key, name) in [("Configs", "ConfigName"), ("Secrets", "SecretName")] {
        out.add_list(&format!("{key}:"), container[key].items().map(|file| {
            format!(" Target:\t{}\n  Source:\t{}", file["File"]["Name"].text(), file[name].text())
        }));
    }
}

fn add_logging_and_resources(out: &mut Lines, task: &Json) {
    if let Some(driver) = task.get("LogDriver") {
        out.add("Log Driver:", "");
        out.add_if_set(" Name:\t\t", &driver["Name"], plain);
        out.add_map(" LogOpts:", &driver["Options"], "  ", ":       ");
        out.add("", "");
    }
    out.add_if_set("Resources:", &task["Resources"], |_| String::new());
    for key in ["Reservations", "Limits"] {
        let (amounts, mut lines) = (&task["Resources"][key], Lines::default());
        lines.add_if_set("  CPU:\t\t", &amounts["NanoCPUs"], cpus);
        lines.add_if_set("  Memory:\t", &amounts["MemoryBytes"], size);
        lines.add_if_set("  PIDs:\t\t", &amounts["Pids"], plain);
        out.add_list(&format!(" {key}:"), lines.0.into_iter());
    }
}
