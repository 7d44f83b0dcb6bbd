//! Decides when the CA may validate a challenge.

use super::failure::{Failure, list};
use shoal_api_types::ingress::{FailureReason, ProxyState};
use shoal_node_core_cluster::http;
use shoal_raft_objects::{Node, NodeState};
use shoal_raft_store::State;

/// The CA may reach any node, so all must serve the challenge, except those that are down or whose proxy has failed.
pub fn check_served(state: &State, token: &str) -> Result<(), Failure> {
    let (serving, waiting): (Vec<_>, Vec<_>) = http::proxy_nodes(state)
        .filter(|node| is_live(state, node))
        .partition(|node| {
            state
                .proxy(&node.id)
                .is_some_and(|proxy| proxy.report.challenges.contains(token))
        });
    let why = match (&*serving, &*waiting) {
        ([_, ..], []) => return Ok(()),
        ([], []) => "no node has a working proxy".into(),
        _ => format!(
            "the proxy on {} has not received the CA's challenge",
            list(waiting.iter().map(|node| node.display_name()))
        ),
    };
    Err(Failure::transient(
        FailureReason::NoProxy,
        format!("{why}: see the nodes in `shoal ingress status`"),
    ))
}

fn is_live(state: &State, node: &Node) -> bool {
    let revision = state.ingress().map(|ingress| ingress.revision);
    let report = state
        .proxy(&node.id)
        .map(|proxy| (proxy.report.state, Some(proxy.report.revision)));
    node.status.state != NodeState::Down && report != Some((ProxyState::Failed, revision))
}

impl Failure {
    /// Explains a failed validation. `kind` and `detail` are from the CA's problem document.
    pub fn of_validation(state: &State, host: &str, kind: &str, detail: &str) -> Self {
        let (live, absent): (Vec<_>, Vec<_>) =
            http::proxy_nodes(state).partition(|node| is_live(state, node));
        let mut nodes = format!(
            "the ingress nodes ({})",
            list(live.iter().map(|node| node.display_name()))
        );
        if !absent.is_empty() {
            nodes += &format!(
                " and not to those that are down or failed ({})",
                list(absent.iter().map(|node| node.display_name()))
            );
        }
        let open = match state.ingress().map_or(80, |ingress| ingress.settings.http_port) {
            80 => "open it in all firewalls".into(),
            port => format!("forward it to port {port}"),
        };
        // Some CAs report a failed lookup as a failed connection.
        let is_lookup = ["no such host", "could not resolve", "while resolving"]
            .iter()
            .any(|text| detail.to_lowercase().contains(text));
        let (reason, why) = match (super::failure::short_kind(kind), is_lookup) {
            ("dns", _) | ("connection" | "malformed", true) => (
                FailureReason::DnsMissing,
                format!("the CA could not resolve {host}: add an A or AAAA record that points to {nodes}"),
            ),
            ("connection", _) => (
                FailureReason::PortClosed,
                format!(
                    "the CA could not connect to port 80 of {host}: {open}, and check that DNS points to {nodes}"
                ),
            ),
            ("unauthorized" | "incorrectResponse" | "tls", _) => (
                FailureReason::DnsElsewhere,
                format!("another server responds for {host}: point all its A and AAAA records to {nodes}"),
            ),
            _ => {
                return Self {
                    is_transient: false,
                    ..Self::of_problem(kind, detail)
                };
            }
        };
        Self::new(reason, format!("{why}, then run `shoal ingress retry`")).quoting(detail)
    }
}
