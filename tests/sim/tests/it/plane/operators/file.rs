//! A Compose file, and the specs that different tools make of it.

use serde_json::{Value, json};
use shoal_api_types::labels::{
    COMPOSE, FAILOVER, NETWORK_OF, NODE_LOSS_LEASE, STANDBY, VOLUME_AFFINITY, VOLUME_FOLLOW, VOLUME_GROUP,
};
use shoal_raft_objects::ServiceSpec;

/// Every service has this label, with its key in the original file. A rename keeps it.
pub const ROLE: &str = "role";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tool {
    Shoal,
    /// Writes only the file's own label for strict affinity.
    Docker,
    /// `shoal stack deploy --data-node` before groups, which ties services to the node with this number by a constraint.
    Tied(usize),
}

/// `db` writes to `data`. `web`, `worker` and the scheduled job `report` write to `files`.
#[derive(Clone, Default, Debug)]
pub struct File {
    pub version: u64,
    pub is_renamed: bool,
    /// `report` also reads `data`, which makes one group of all.
    pub reads_data: bool,
    /// `db` uses the network namespace of `vpn`.
    pub has_vpn: bool,
    /// `worker` also writes to a host path.
    pub has_path: bool,
    /// `manual` gives `db` a standby copy, and `auto` all services.
    pub failover: Option<&'static str>,
}

struct Service {
    role: &'static str,
    name: String,
    /// Sources, and whether they are read-only. An empty one is an anonymous volume.
    mounts: Vec<(&'static str, bool)>,
}

impl File {
    pub fn db(&self) -> &'static str {
        if self.is_renamed { "app_postgres" } else { "app_db" }
    }

    pub fn specs(&self, tool: Tool) -> Vec<ServiceSpec> {
        let services = self.services();
        services
            .iter()
            .map(|service| self.spec(service, &services, tool))
            .collect()
    }

    fn services(&self) -> Vec<Service> {
        let service = |role, mounts: &[Option<(&'static str, bool)>]| Service {
            role,
            name: if role == "db" {
                self.db().into()
            } else {
                format!("app_{role}")
            },
            mounts: mounts.iter().flatten().copied().collect(),
        };
        let files = Some(("app_files", false));
        let mut all = vec![
            service("db", &[Some(("app_data", false))]),
            service("report", &[files, self.reads_data.then_some(("app_data", true))]),
            service("web", &[files, Some(("", false))]),
            service("worker", &[files, self.has_path.then_some(("/srv/spool", false))]),
        ];
        all.extend(self.has_vpn.then(|| service("vpn", &[])));
        all
    }

    fn spec(&self, service: &Service, all: &[Service], tool: Tool) -> ServiceSpec {
        let mounts = service
            .mounts
            .iter()
            .enumerate()
            .map(|(at, (source, read_only))| {
                let kind = if source.starts_with('/') { "bind" } else { "volume" };
                json!({"Type": kind, "Source": source, "Target": format!("/{at}"), "ReadOnly": read_only})
            });
        let mut spec = json!({
            "Name": service.name,
            "Labels": {"com.docker.stack.namespace": "app", ROLE: service.role, VOLUME_AFFINITY: "strict"},
            "Mode": {"Replicated": {"Replicas": 1}},
            "UpdateConfig": {"Monitor": 300_000_000, "Order": "start-first"},
            "TaskTemplate": {
                "ContainerSpec": {
                    "Image": "web",
                    "Env": [format!("VERSION={}", self.version)],
                    "Mounts": mounts.collect::<Value>(),
                },
                "RestartPolicy": {"Delay": 1_000_000_000},
            },
        });
        let template = &mut spec["TaskTemplate"];
        if let Tool::Tied(node) = tool {
            template["Placement"] = json!({"Constraints": [format!("node.hostname==n{node}")]});
        }
        match service.role {
            "db" => {
                template["ContainerSpec"]["Image"] = "lingering".into();
                if self.has_vpn {
                    template["ContainerSpec"]["Labels"] = json!({NETWORK_OF: "app_vpn"});
                }
            }
            "report" => {
                template["ContainerSpec"]["Image"] = "once:4".into();
                spec["Mode"] = json!({"ReplicatedJob": {"TotalCompletions": 1, "MaxConcurrent": 1}});
                spec["UpdateConfig"] = Value::Null;
                spec["Labels"]["shoal.cron"] = "* * * * *".into();
            }
            _ => {}
        }
        if self.failover == Some("auto") {
            spec["Labels"][STANDBY] = "2s".into();
            spec["Labels"][FAILOVER] = "auto".into();
            spec["Labels"][NODE_LOSS_LEASE] = "5s".into();
        } else if self.failover.is_some() && service.role == "db" {
            spec["Labels"][STANDBY] = "2s".into();
        }
        if tool == Tool::Shoal {
            let side = |service: &Service| self.reads_data || matches!(service.role, "db" | "vpn");
            let members = all.iter().filter(|other| side(other) == side(service));
            let members: String = members.map(|member| &member.name["app_".len()..]).collect();
            spec["Labels"][COMPOSE] = "true".into();
            spec["Labels"][VOLUME_GROUP] = format!("app-{members}").into();
            if service.mounts.is_empty() {
                spec["Labels"][VOLUME_FOLLOW] = "app_data".into();
            }
        }
        serde_json::from_value(spec).unwrap()
    }
}
