//! `shoal network …`.

mod doctor;
pub mod encryption;
mod ports;
mod subnets;
mod update;

use crate::commands::container::{inspect, prune};
use crate::commands::options::{Opt, Takes::*, apply, args, opt};
use crate::format::{Column, Listing, lists, short_id, times};
use crate::json::JsonExt;
use crate::leaf::Leaf;
use crate::parse::*;
use crate::stand_in::is_docker;
use serde_json::{Value as Json, json};

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["network", "ls"],
            also: &[&["network", "list"]],
            about: "List networks",
            args: Listing::args,
            run: |s, m| {
                Box::pin(async move {
                    let found: Vec<Json> =
                        crate::commands::cluster_list::get(s, &filtered("/networks", &list(m, "filter"))?)
                            .await?;
                    let whole = m.get_flag("no-trunc");
                    let rows: Vec<Json> = found
                        .iter()
                        .map(|n| {
                            let id = n["Id"].text();
                            json!({
                                "ID": if whole { id.to_owned() } else { short_id(id) }, "Name": n["Name"], "Driver": n["Driver"],
                                "Scope": n["Scope"], "Internal": n["Internal"].to_string(), "IPv4": n["EnableIPv4"].to_string(), "IPv6": n["EnableIPv6"].to_string(),
                                "CreatedAt": times::go_string(n["Created"].text()), "Labels": n["Labels"],
                            })
                        })
                        .collect();
                    let columns = &[
                        Column("NETWORK ID", "ID"),
                        Column("NAME", "Name"),
                        Column("DRIVER", "Driver"),
                        Column("SCOPE", "Scope"),
                    ];
                    lists::NETWORKS.show(m, columns, rows)
                })
            },
        },
        Leaf {
            path: &["network", "inspect"],
            also: &[],
            about: "Print the settings and containers of networks as JSON",
            args: |c| inspect::args(c).mut_arg("verbose", |arg| arg.hide(false)),
            run: |s, m| Box::pin(inspect::print(s, m, &["network"])),
        },
        Leaf {
            path: &["network", "create"],
            also: &[],
            about: "Create a network",
            args: |c| {
                name(c, "NETWORK")
                    .arg(
                        one(
                            "driver",
                            "string",
                            "Type of network: bridge, overlay, macvlan or ipvlan",
                        )
                        .short('d')
                        .default_value("bridge"),
                    )
                    .arg(many("subnet", "Subnet, such as 10.8.0.0/24").value_delimiter(','))
                    .arg(many("gateway", "Gateway address in the subnet").value_delimiter(','))
                    .arg(
                        many("ip-range", "Part of the subnet from which addresses are assigned")
                            .value_delimiter(','),
                    )
                    .arg(many("label", "Label (KEY=VALUE)"))
                    .arg(many("opt", "Setting of the driver (KEY=VALUE)").short('o'))
                    .arg(switch("internal", "Allow no traffic into or out of the network"))
                    .arg(switch(
                        "attachable",
                        "Let standalone containers join this overlay network",
                    ))
                    .arg(many(
                        "aux-address",
                        "Reserve an address so that no container gets it (NAME=ADDRESS)",
                    ))
                    .arg(one(
                        "config-from",
                        "string",
                        "Take subnets and options from this --config-only network",
                    ))
                    .arg(switch(
                        "config-only",
                        "Only store settings, for use with --config-from",
                    ))
                    .arg(switch(
                        "ingress",
                        "Create the ingress network, which routes the published ports of services",
                    ))
                    .arg(
                        one("ipam-driver", "string", "Driver that assigns addresses")
                            .default_value("default"),
                    )
                    .arg(many("ipam-opt", "Setting of the IPAM driver (KEY=VALUE)"))
                    .arg(
                        switch("ipv4", "Give containers IPv4 addresses (=false turns it off)")
                            .default_value("true"),
                    )
                    .arg(switch("ipv6", "Give containers IPv6 addresses"))
                    .arg(one("scope", "string", "Where the network exists: local or swarm"))
            },
            run: |s, m| {
                Box::pin(async move {
                    let config = subnets::config(m)?;
                    let mut body = json!({
                        "Name": required(m, "name")?, "Driver": text(m, "driver").unwrap_or_default(), "Internal": on(m, "internal"),
                        "Attachable": on(m, "attachable"), "Labels": pairs(&list(m, "label")), "Options": pairs(&list(m, "opt")),
                        "IPAM": {"Driver": text(m, "ipam-driver"), "Options": pairs(&list(m, "ipam-opt")), "Config": config},
                        "Ingress": on(m, "ingress"), "ConfigOnly": on(m, "config-only"),
                        "Scope": text(m, "scope").unwrap_or_default(),
                    });
                    if let Some(from) = text(m, "config-from") {
                        body["ConfigFrom"] = json!({"Network": from});
                    }
                    for (flag, field) in [("ipv4", "EnableIPv4"), ("ipv6", "EnableIPv6")] {
                        if given(m, flag) {
                            body[field] = on(m, flag).into();
                        }
                    }
                    let made: Json = s.client.submit("/networks/create", &body).await?;
                    if !made["Warning"].text().is_empty() {
                        eprintln!("WARNING: {}", made["Warning"].text());
                    }
                    println!("{}", made["Id"].text());
                    Ok(0)
                })
            },
        },
        Leaf {
            path: &["network", "rm"],
            also: &[&["network", "remove"]],
            about: "Delete networks",
            args: |c| {
                names(c, "NETWORK").arg(switch("force", "Do not fail if a network does not exist").short('f'))
            },
            run: |s, m| Box::pin(delete_each(s, m, |id| format!("/networks/{id}"))),
        },
        connect(),
        disconnect(),
        update::leaf(),
        doctor::leaf(),
        ports::leaf(),
        Leaf {
            path: &["network", "prune"],
            also: &[],
            about: "Delete networks that no container uses",
            args: prune::args,
            run: |s, m| {
                Box::pin(async move {
                    if !prune::sure(
                        m,
                        "This will remove all custom networks not used by at least one container.",
                    )? {
                        return Ok(0);
                    }
                    let report = prune::request(s, "networks", &list(m, "filter")).await?;
                    match is_docker() {
                        true => prune::show_deleted(&report, "NetworksDeleted", "Deleted Networks:"),
                        false => report["NetworksDeleted"]
                            .texts()
                            .for_each(|name| println!("{name}")),
                    }
                    Ok(0)
                })
            },
        },
    ]
}

#[rustfmt::skip]
const ENDPOINT: &[Opt] = &[
    opt("alias", List, "Aliases", "Additional DNS name of the container on the network"),
    opt("driver-opt", List, "", "Network driver option for this connection (KEY=VALUE)"),
    opt("gw-priority", Int, "GwPriority", "Gateway priority; the network with the highest value provides the default route"),
    opt("ip", Text, "IPAMConfig/IPv4Address", "Static IPv4 address in the network's subnet"),
    opt("ip6", Text, "IPAMConfig/IPv6Address", "Static IPv6 address in the network's subnet"),
    opt("link", List, "Links", "Reach another container under an alias (NAME[:ALIAS])"),
    opt("link-local-ip", List, "IPAMConfig/LinkLocalIPs", "Additional link-local address"),
];

fn connect() -> Leaf {
    Leaf {
        path: &["network", "connect"],
        also: &[],
        about: "Add a container to another network",
        args: |c| {
            args(
                name(c, "NETWORK").arg(positional("container", "CONTAINER")),
                ENDPOINT,
            )
            .mut_arg("alias", |arg| arg.value_delimiter(','))
            .mut_arg("link-local-ip", |arg| arg.value_delimiter(','))
        },
        run: |s, m| {
            Box::pin(async move {
                let mut endpoint = json!({});
                apply(m, ENDPOINT, &mut endpoint)?;
                if let Some(Json::Array(aliases)) = endpoint.get_mut("Aliases") {
                    aliases.retain(|alias| !alias.text().is_empty());
                }
                let mut options: Vec<String> = Vec::new();
                for record in list(m, "driver-opt") {
                    // Without quotes a comma belongs to the value, as in earlier releases.
                    options.extend(if is_docker() || record.starts_with('"') {
                        super::values::csv(&record)?
                    } else {
                        vec![record]
                    });
                }
                options.retain(|option| !option.is_empty());
                anyhow::ensure!(
                    !is_docker() || options.iter().all(|option| option.contains('=')),
                    "invalid --driver-opt: use KEY=VALUE"
                );
                if !options.is_empty() {
                    endpoint["DriverOpts"] = Json::Object(pairs(&options));
                }
                let body = json!({"Container": required(m, "container")?, "EndpointConfig": endpoint});
                let path = format!("/networks/{}/connect", object(m, "name")?);
                s.client.post_json(&path, &body).await?;
                Ok(0)
            })
        },
    }
}

fn disconnect() -> Leaf {
    Leaf {
        path: &["network", "disconnect"],
        also: &[],
        about: "Remove a container from a network",
        args: |c| {
            name(c, "NETWORK")
                .arg(positional("container", "CONTAINER"))
                .arg(switch("force", "Disconnect the container even if it no longer exists").short('f'))
        },
        run: |s, m| {
            Box::pin(async move {
                let body = json!({"Container": required(m, "container")?, "Force": on(m, "force")});
                let path = format!("/networks/{}/disconnect", object(m, "name")?);
                s.client.post_json(&path, &body).await?;
                Ok(0)
            })
        },
    }
}
