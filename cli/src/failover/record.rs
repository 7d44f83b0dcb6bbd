//! What a context stores about its cluster, and the decisions that follow from it. The docker CLI keeps the field and ignores it.

use super::scope::Scope;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use shoal_api_client::{Context, Target};
use shoal_api_types::swarm::{Info, Node};
use shoal_node_core_provision::{Destination, SSH_LABEL};
use std::collections::BTreeSet;
use std::net::SocketAddr;

const FIELD: &str = "ShoalFailover";
/// Identifies the contexts of 0.4.0's `swarm up`, which lack the field.
const SWARM_UP_DESCRIPTION: &str = "Shoal cluster";
const REFRESH_SECONDS: u64 = 300;
/// Two addresses for each of seven managers.
const ADDRESSES_MAX: usize = 14;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Record {
    /// The address that the user chose.
    pub home: String,
    pub home_node: String,
    /// The context's endpoint when this was stored. If the two differ, the user has chosen a new home. It is `home`, unless
    /// 0.5.0 stored it.
    #[serde(rename = "Current")]
    endpoint: String,
    /// The server that the last command used.
    #[serde(rename = "Server")]
    pub current: String,
    /// The cluster's id; empty until the first contact.
    pub cluster: String,
    /// The addresses of the managers other than home.
    pub others: Vec<String>,
    /// The host that a user was added with. Every manager's certificate has it, but may lack a public address behind NAT.
    pub server_name: String,
    manager_nodes: BTreeSet<String>,
    /// Seconds since the epoch.
    refreshed_at: u64,
    /// The cluster has reported that home is ready, so it is worth a timeout.
    is_home_back: bool,
}

/// How a server that responds relates to the context's cluster.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Member,
    /// It is in no cluster, or is locked, or does not serve the cluster's requests.
    Outside,
    Foreign,
}

pub fn set_enabled(context: &mut Context, is_enabled: bool) {
    match Record::of(context) {
        Some(_) if is_enabled => return,
        Some(record) => context.host = record.home,
        None => {}
    }
    context.set_metadata(FIELD, is_enabled.into());
}

/// Makes the endpoint the home. Its cluster is learned at the next contact.
pub fn reset(context: &mut Context) {
    if let Some(old) = Record::of(context) {
        Record::new(&context.host, old.server_name).store(context);
    }
}

/// The addresses of all managers that the context knows.
pub fn servers(context: &Context) -> Vec<String> {
    Record::of(context).map_or(Vec::new(), |record| record.candidates(Scope::Home))
}

/// The server that the context's last command used.
pub fn last_server(context: &Context) -> String {
    Record::of(context).map_or_else(|| context.host.clone(), |record| record.current)
}

pub(super) fn is_disabled(context: &Context) -> bool {
    *context.metadata(FIELD) == false
}

impl Record {
    pub fn new(home: &str, server_name: String) -> Record {
        Record {
            home: home.into(),
            endpoint: home.into(),
            current: home.into(),
            server_name: match home.parse() {
                Ok(Target::Tcp { host, .. }) if server_name.is_empty() => host,
                _ => server_name,
            },
            ..Record::default()
        }
    }

    /// None for a context that stands for one daemon.
    pub fn of(context: &Context) -> Option<Record> {
        let mut stored = match context.metadata(FIELD) {
            Json::Bool(false) => return None,
            Json::Null if context.description != SWARM_UP_DESCRIPTION => return None,
            stored => Record::deserialize(stored).unwrap_or_default(),
        };
        if stored.current.is_empty() {
            stored.current.clone_from(&stored.endpoint);
        }
        Some(match stored.endpoint == context.host {
            true => stored,
            false => Record::new(&context.host, stored.server_name),
        })
    }

    /// The endpoint is always home: the docker CLI follows it, and would remove another node's objects without a check.
    pub fn store(mut self, context: &mut Context) {
        context.host.clone_from(&self.home);
        self.endpoint.clone_from(&self.home);
        context.set_metadata(FIELD, json!(self));
    }

    /// The addresses in the order in which to try them.
    pub fn candidates(&self, scope: Scope) -> Vec<String> {
        let first = (scope == Scope::Home || self.is_home_back).then_some(&self.home);
        let all = first
            .into_iter()
            .chain([&self.current, &self.home])
            .chain(self.others.iter().take(ADDRESSES_MAX));
        let (scheme, mut seen) = (self.current.split(':').next(), BTreeSet::new());
        // An imported file must not lead to the local daemon.
        all.filter(|host| host.split(':').next() == scheme && seen.insert(*host))
            .cloned()
            .collect()
    }

    pub fn standing(&self, info: &Info) -> Standing {
        // A context without other servers follows its one host into a new cluster.
        let is_bound = !self.others.is_empty() || self.current != self.home;
        match &info.cluster {
            Some(cluster) if is_bound && cluster.id != self.cluster => Standing::Foreign,
            Some(_) if info.control_available => Standing::Member,
            _ => Standing::Outside,
        }
    }

    pub fn select(&mut self, host: &str, now: u64) {
        // The cluster needs a while to notice that a node is down.
        if host != self.current && host != self.home {
            self.refreshed_at = now;
        }
        (self.current, self.is_home_back) = (host.into(), false);
    }

    pub fn is_stale(&self, info: &Info, now: u64) -> bool {
        now.abs_diff(self.refreshed_at) >= REFRESH_SECONDS || self.manager_nodes != manager_nodes(info)
    }

    /// `info` is from the current server. Without `nodes`, which need a leader, the addresses stay as they are.
    pub fn refresh(&mut self, info: &Info, nodes: Option<&[Node]>, now: u64) {
        (self.refreshed_at, self.manager_nodes) = (now, manager_nodes(info));
        if self.current == self.home {
            self.home_node.clone_from(&info.node_id);
        }
        let (Some(cluster), Some(nodes), Ok(current)) = (&info.cluster, nodes, self.current.parse()) else {
            return;
        };
        let Some(connected) = nodes.iter().find(|node| node.id == info.node_id) else {
            return;
        };
        self.cluster.clone_from(&cluster.id);
        let (mut others, is_away) = (Vec::new(), self.current != self.home);
        for node in nodes {
            let (hosts, is_ready) = (addresses(&current, connected, node), node.status.state == "ready");
            if node.id == self.home_node || hosts.contains(&self.home) {
                self.is_home_back |= is_away && is_ready;
            } else if node.manager_status.is_some() {
                others.extend(
                    hosts
                        .into_iter()
                        .enumerate()
                        .map(|(rank, host)| (!is_ready, rank, host)),
                );
            }
        }
        others.sort();
        self.others = others
            .into_iter()
            .map(|(.., host)| host)
            .take(ADDRESSES_MAX)
            .collect();
    }
}

fn manager_nodes(info: &Info) -> BTreeSet<String> {
    info.remote_managers
        .iter()
        .map(|peer| peer.node_id.clone())
        .collect()
}

/// Where a client that reaches `connected` at `current` probably reaches `node`, best first.
fn addresses(current: &Target, connected: &Node, node: &Node) -> Vec<String> {
    let label = |node: &Node| {
        node.spec
            .annotations
            .labels
            .get(SSH_LABEL)?
            .parse::<Destination>()
            .ok()
    };
    let advertised = |node: &Node| {
        let manager = node
            .manager_status
            .as_ref()
            .and_then(|status| status.addr.parse::<SocketAddr>().ok());
        let ip = manager
            .map(|address| address.ip())
            .or_else(|| node.status.addr.parse().ok());
        ip.map(|ip| ip.to_string())
    };
    // From outside the cluster's network, a private address belongs to a stranger.
    let direct = |used: &str| advertised(node).filter(|_| advertised(connected).as_deref() == Some(used));
    match current {
        Target::Tcp { host, port, .. } => {
            let mut hosts: Vec<String> = match direct(host) {
                Some(host) => vec![host],
                // The label may be an alias of ssh's. A stranger fails the TLS handshake.
                None => label(node)
                    .map(|label| label.host)
                    .into_iter()
                    .chain(advertised(node))
                    .collect(),
            };
            hosts.dedup();
            let url = |host| {
                Target::Tcp {
                    host,
                    port: *port,
                    tls: None,
                }
                .to_string()
            };
            hosts.into_iter().map(url).collect()
        }
        Target::Ssh { .. } => {
            let Ok(used) = current.to_string().parse::<Destination>() else {
                return Vec::new();
            };
            let labelled = label(node).map(|mut found| {
                // The labels have the accounts that ran `swarm up`; a colleague has another one.
                if label(connected).is_some_and(|label| label.user != used.user) {
                    found.user.clone_from(&used.user);
                }
                found
            });
            let found = labelled.or_else(|| {
                Some(Destination {
                    host: direct(&used.host)?,
                    ..used.clone()
                })
            });
            found.iter().map(Destination::url).collect()
        }
        Target::Unix(_) | Target::Pipe(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Managers 1 to 3 at 10.0.0.N.
    fn nodes(labels: [&str; 3]) -> Vec<Node> {
        let node = |(number, label): (u8, &str)| {
            json!({
                "ID": number.to_string(), "Spec": {"Labels": {SSH_LABEL: label}}, "Status": {"State": "ready"},
                "ManagerStatus": {"Addr": format!("10.0.0.{number}:2377")},
            })
        };
        serde_json::from_value((1..).zip(labels).map(node).collect()).unwrap()
    }

    fn info(node: &str, cluster: &str) -> Info {
        serde_json::from_value(json!({"NodeID": node, "ControlAvailable": true, "Cluster": {"ID": cluster}}))
            .unwrap()
    }

    fn learned(home: &str, labels: [&str; 3]) -> Record {
        let mut record = Record::new(home, String::new());
        record.refresh(&info("1", "c"), Some(&nodes(labels)), 1000);
        record
    }

    #[test]
    fn other_managers_are_addressed_like_the_first() {
        let labels = ["root@a", "admin@b:2222", "-oProxyCommand=x"];
        for (home, others) in [
            ("ssh://root@a", "ssh://admin@b:2222"),
            ("ssh://ann@10.0.0.1", "ssh://ann@10.0.0.3 ssh://ann@b:2222"),
            ("tcp://10.0.0.1:9", "tcp://10.0.0.2:9 tcp://10.0.0.3:9"),
            ("tcp://a:9", "tcp://10.0.0.3:9 tcp://b:9 tcp://10.0.0.2:9"),
        ] {
            assert_eq!(learned(home, labels).others.join(" "), others);
        }
    }

    #[test]
    fn home_is_tried_again_once_the_cluster_reports_it() {
        let (mut record, mut nodes) = (learned("ssh://a", ["a", "b", "c"]), nodes(["a", "b", "c"]));
        record.select("ssh://b", 2000);
        assert_eq!(record.candidates(Scope::Home), ["ssh://a", "ssh://b", "ssh://c"]);
        assert!(!record.is_stale(&info("2", "c"), 2001) && record.is_stale(&info("2", "c"), 2300));
        // A reinstalled host has a new id.
        nodes[0].id = "new".into();
        for (state, first) in [("down", "ssh://b"), ("ready", "ssh://a")] {
            nodes[0].status.state = state.into();
            record.refresh(&info("2", "c"), Some(&nodes), 2300);
            assert_eq!(record.candidates(Scope::AnyManager)[0], first);
        }
        record.select("ssh://b", 2301);
        record.refresh(&info("2", "c"), None, 2600);
        assert_eq!(
            record.candidates(Scope::AnyManager),
            ["ssh://b", "ssh://a", "ssh://c"]
        );
    }

    #[test]
    fn the_endpoint_stays_at_home() {
        let mut context = Context::new("prod", "", "ssh://a");
        let mut record = learned("ssh://a", ["a", "b", "c"]);
        record.select("ssh://b", 2000);
        record.store(&mut context);
        assert_eq!([&context.host, &last_server(&context)], ["ssh://a", "ssh://b"]);
        // As by `docker context update`.
        context.host = "ssh://b".into();
        assert_eq!(Record::of(&context).unwrap().home, "ssh://b");

        // 0.5.0 moved the endpoint.
        context.set_metadata(FIELD, json!({"Home": "ssh://a", "Current": "ssh://b"}));
        Record::of(&context).unwrap().store(&mut context);
        assert_eq!([&context.host, &last_server(&context)], ["ssh://a", "ssh://b"]);
    }

    #[test]
    fn a_context_keeps_its_cluster_until_its_endpoint_is_edited() {
        let mut context = Context::new("prod", "", "ssh://a");
        assert_eq!(Record::of(&context), None);
        context.description = SWARM_UP_DESCRIPTION.into();
        assert_eq!(Record::of(&context).unwrap().home, "ssh://a");
        learned("ssh://a", ["a", "b", "c"]).store(&mut context);
        let standing = |context: &Context, info| Record::of(context).unwrap().standing(&info);
        assert_eq!(standing(&context, info("9", "other")), Standing::Foreign);
        assert_eq!(standing(&context, Info::default()), Standing::Outside);
        context.host = "ssh://x".into();
        assert_eq!(standing(&context, info("9", "other")), Standing::Member);
        set_enabled(&mut context, false);
        assert_eq!(Record::of(&context), None);
    }
}
