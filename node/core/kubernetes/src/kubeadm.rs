//! The configuration file of `kubeadm init`: defaults for a workstation, with the user's documents merged over them.

use crate::network::{API_PORT, Network};
use crate::{NAME, Result, STATE_DIRECTORY, yaml};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The first release that reads `kubeadm.k8s.io/v1beta4`.
const KUBERNETES_MIN: Version = Version(1, 31, 0);
/// The first kernel for kube-proxy's nftables mode.
const NFTABLES_KERNEL: Version = Version(5, 13, 0);

/// Checks of kubeadm that become warnings. `SystemVerification` fails wherever the kernel's build configuration is not installed,
/// and kubeadm 1.31 asks for a `conntrack` that only kube-proxy's image needs.
pub const IGNORED_CHECKS: &str = "Swap,NumCPU,Mem,SystemVerification,FileExisting-conntrack";

/// Fields that `up` and `down` depend on.
const FIXED: [&str; 13] = [
    "/apiVersion",
    "/certificatesDir",
    "/cgroupDriver",
    "/cgroupRoot",
    "/containerRuntimeEndpoint",
    "/controlPlaneEndpoint",
    "/etcd/local/dataDir",
    "/localAPIEndpoint",
    "/networking/podSubnet",
    "/networking/serviceSubnet",
    "/nodeRegistration/criSocket",
    "/nodeRegistration/name",
    "/port",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version(pub u32, pub u32, pub u32);

impl Version {
    /// Reads the first three numbers of a text such as `Kubernetes v1.34.3` or `6.1.0-18-amd64`.
    pub fn find(text: &str) -> Result<Version> {
        let mut numbers = text
            .split(|c: char| !c.is_ascii_digit())
            .filter_map(|part| part.parse().ok());
        match (numbers.next(), numbers.next()) {
            (Some(major), Some(minor)) => Ok(Version(major, minor, numbers.next().unwrap_or(0))),
            _ => Err(format!("could not find a version in {:?}", text.trim())),
        }
    }
}

impl std::fmt::Display for Version {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "v{}.{}.{}", self.0, self.1, self.2)
    }
}

pub fn check_versions(kubeadm: Version, kubelet: Version) -> Result<()> {
    if kubeadm.min(kubelet) < KUBERNETES_MIN || (kubelet.0, kubelet.1) > (kubeadm.0, kubeadm.1) {
        return Err(format!(
            "found kubeadm {kubeadm} and kubelet {kubelet}: install the same release of both, {KUBERNETES_MIN} or later"
        ));
    }
    Ok(())
}

/// The user's choices. They are fixed once the cluster exists.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Options {
    pub network: Network,
    pub image_repository: Option<String>,
    /// The documents of `--kubeadm-config`. They may hold tokens, so they are stored apart.
    #[serde(skip)]
    pub overrides: Vec<Value>,
}

/// The facts about the host that the configuration depends on.
pub struct Host<'a> {
    pub kubernetes: Version,
    pub kernel: Version,
    pub cri_endpoint: &'a str,
    pub timeout_seconds: u64,
}

pub fn configuration(options: &Options, host: &Host<'_>) -> Result<String> {
    let mut documents = defaults(options.network, host);
    for patch in &options.overrides {
        let kind = &patch["kind"];
        let document = documents.iter_mut().find(|document| document["kind"] == *kind).ok_or_else(|| {
            format!("--kubeadm-config has a document of kind {kind}: expected InitConfiguration, ClusterConfiguration, KubeletConfiguration or KubeProxyConfiguration")
        })?;
        let before = document.clone();
        merge(document, patch);
        if let Some(field) = FIXED
            .iter()
            .find(|field| document.pointer(field) != before.pointer(field))
        {
            let field = field[1..].replace('/', ".");
            return Err(format!(
                "--kubeadm-config may not change {field} of {kind}: remove that field"
            ));
        }
    }
    if let Some(repository) = &options.image_repository {
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-./:[]_".contains(c);
        if repository.is_empty() || repository.contains("//") || !repository.chars().all(is_allowed) {
            return Err(format!(
                "invalid --image-repository {repository:?}: expected HOST[:PORT][/PATH]"
            ));
        }
        let [_, cluster, ..] = &mut documents;
        cluster["imageRepository"] = repository.trim_end_matches('/').into();
    }
    Ok(documents.each_ref().map(yaml::render).join("---\n"))
}

fn defaults(network: Network, host: &Host<'_>) -> [Value; 4] {
    let address = network.node_address();
    let timeout = format!("{}s", host.timeout_seconds);
    // With one node there is nothing to elect, and a lost lease would restart these after every suspend.
    let no_election = json!({"extraArgs": [{"name": "leader-elect", "value": "false"}]});
    [
        json!({
            "apiVersion": "kubeadm.k8s.io/v1beta4",
            "kind": "InitConfiguration",
            "localAPIEndpoint": {"advertiseAddress": address, "bindPort": API_PORT},
            "nodeRegistration": {
                "name": NAME,
                "criSocket": host.cri_endpoint,
                "taints": [],
                // `up` pulls the images. kubeadm would also ask for a pause image.
                "imagePullPolicy": "Never",
                "kubeletExtraArgs": [{"name": "node-ip", "value": address}, {"name": "hostname-override", "value": NAME}],
            },
            "timeouts": {"controlPlaneComponentHealthCheck": timeout, "kubeletHealthCheck": timeout, "kubernetesAPICall": timeout},
        }),
        json!({
            "apiVersion": "kubeadm.k8s.io/v1beta4",
            "kind": "ClusterConfiguration",
            "clusterName": NAME,
            "kubernetesVersion": host.kubernetes.to_string(),
            // As long as the CA: kubeadm renews certificates only in an upgrade.
            "certificateValidityPeriod": "87600h",
            "networking": {"podSubnet": network.pods, "serviceSubnet": network.services},
            "etcd": {"local": {"dataDir": format!("{STATE_DIRECTORY}/etcd")}},
            "apiServer": {"certSANs": ["localhost", "127.0.0.1"], "extraArgs": [{"name": "bind-address", "value": address}]},
            "controllerManager": no_election,
            "scheduler": no_election,
        }),
        json!({
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "kind": "KubeletConfiguration",
            "address": address,
            "containerRuntimeEndpoint": host.cri_endpoint,
            "cgroupDriver": "cgroupfs",
            "failCgroupV1": false,
            "failSwapOn": false,
            "makeIPTablesUtilChains": false,
            // A workstation's disk is often 85% full for reasons that evicting pods does not cure.
            "imageGCHighThresholdPercent": 100,
            "evictionHard": {"memory.available": "100Mi", "nodefs.available": "0%", "nodefs.inodesFree": "0%", "imagefs.available": "0%"},
        }),
        json!({
            "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
            "kind": "KubeProxyConfiguration",
            "mode": if host.kernel >= NFTABLES_KERNEL { "nftables" } else { "iptables" },
            "nodePortAddresses": ["0.0.0.0/0"],
            "healthzBindAddress": "127.0.0.1:10256",
            // These leave the host's conntrack and route_localnet sysctls unchanged.
            "conntrack": {"maxPerCore": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
            "iptables": {"localhostNodePorts": false},
        }),
    ]
}

/// Merges maps by key and lists of named entries (`extraArgs`) by name. Anything else is replaced.
fn merge(base: &mut Value, patch: &Value) {
    match (base, patch) {
        (Value::Object(base), Value::Object(patch)) => {
            for (key, value) in patch {
                merge(base.entry(key).or_insert(Value::Null), value);
            }
        }
        (Value::Array(base), Value::Array(patch)) if base.iter().all(|entry| entry["name"].is_string()) => {
            base.retain(|entry| patch.iter().all(|new| new["name"] != entry["name"]));
            base.extend(patch.iter().cloned());
        }
        (base, patch) => *base = patch.clone(),
    }
}

/// Returns the component that an image of `kubeadm config images list` is for, such as `etcd`.
pub fn component(image: &str) -> &str {
    image
        .rsplit('/')
        .next()
        .and_then(|name| name.split(':').next())
        .unwrap_or(image)
}

/// Reads kubelet's flags from the `kubeadm-flags.env` that kubeadm writes.
pub fn kubelet_flags(file: &str) -> impl Iterator<Item = &str> {
    let values = file
        .lines()
        .filter_map(|line| line.strip_prefix("KUBELET_KUBEADM_ARGS="));
    values.flat_map(|value| value.trim_matches('"').split_whitespace())
}
