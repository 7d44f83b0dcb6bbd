//! The health of the node and of the system's pods, from the API server's objects.

use serde::Serialize;
use serde_json::Value;

/// The component that a cluster can start without.
pub const DNS: &str = "coredns";

#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Component {
    pub name: String,
    pub ready: bool,
    /// The reason why it is not ready.
    pub detail: String,
}

impl Component {
    pub fn new(name: &str, problem: Option<&str>) -> Component {
        Component {
            name: name.into(),
            ready: problem.is_none(),
            detail: problem.unwrap_or_default().into(),
        }
    }

    pub fn is_blocking(&self) -> bool {
        !self.ready && self.name != DNS
    }
}

/// Lists the add-ons that the user's kubeadm documents do not skip.
pub fn addons(overrides: &[Value]) -> Vec<String> {
    let is_skipped = |addon: &str| {
        let section = if addon == DNS { "dns" } else { "proxy" };
        overrides.iter().any(|document| {
            document[section]["disabled"] == true
                || items(&document["skipPhases"])
                    .any(|phase| *phase == "addon" || *phase == format!("addon/{addon}"))
        })
    };
    ["kube-proxy", DNS]
        .into_iter()
        .filter(|addon| !is_skipped(addon))
        .map(Into::into)
        .collect()
}

/// `pods` is the list of `kube-system`. `boot_id` is the kernel's.
pub fn components(node: &Value, pods: &Value, addons: &[String], boot_id: &str) -> Vec<Component> {
    let is_stale = node["status"]["nodeInfo"]["bootID"]
        .as_str()
        .is_some_and(|id| id != boot_id);
    let mut all = vec![Component::new(
        "node",
        problem(node).or(is_stale.then_some("no report since the boot")),
    )];
    for name in [
        "etcd",
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
    ]
    .into_iter()
    .chain(addons.iter().map(String::as_str))
    {
        let replicas = items(&pods["items"]).filter(|pod| pod["spec"]["containers"][0]["name"] == name);
        // One ready replica is enough, and `None` sorts first.
        all.push(Component::new(
            name,
            replicas.map(problem).min().unwrap_or(Some("no pod")),
        ));
    }
    all
}

fn problem(object: &Value) -> Option<&str> {
    let status = &object["status"];
    let ready = items(&status["conditions"])
        .find(|condition| condition["type"] == "Ready")
        .unwrap_or(&Value::Null);
    let reasons = [
        &status["containerStatuses"][0]["state"]["waiting"]["reason"],
        &ready["message"],
        &status["phase"],
    ];
    (ready["status"] != "True").then(|| reasons.into_iter().find_map(Value::as_str).unwrap_or("no status"))
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
