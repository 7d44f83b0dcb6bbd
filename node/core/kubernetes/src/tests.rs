use crate::kubeadm::{self, Host, Options, Version};
use crate::kubeconfig::Kubeconfig;
use crate::network::{self, Network};
use crate::{Result, status, yaml};
use serde_json::{Value, json};

const ADMIN: &str = "clusters: [{name: a, cluster: {server: 'https://10.244.0.1:6443'}}]\nusers: [{name: b, user: {token: t}}]";
const WORK: &str = r#"apiVersion: v1
clusters:
- cluster:
    insecure-skip-tls-verify: true
    server: https://work.example:6443
  name: "123"
contexts:
- context:
    cluster: "123"
    user: "no"
  name: work
current-context: work
preferences: {}
users:
- name: "no"
  user:
    exec:
      args:
      - "--region"
      - "a: b\n#c"
      env: null
"#;
const ROUTES: &str = "default via 192.168.0.1 dev eth0\n0.0.0.0/1 dev tun0\n10.96.0.0/24 dev tun0 table 52\nlocal 172.16.255.1 dev eth1\n";
const SAVED: &str = "*filter\n:INPUT ACCEPT [0:0]\nCOMMIT\n*nat\n:KUBE-A - [0:0]\n:CNI-HOSTPORT-DNAT - [0:0]\n:MINE - [0:0]\n\
    -A OUTPUT -m comment --comment \"a b\" -j KUBE-A\n-A OUTPUT -j MINE\n-A KUBE-A -j KUBE-A\nCOMMIT\n";

fn configure(overrides: &str, repository: Option<&str>) -> Result<Vec<Value>> {
    let options = Options {
        network: Network::new(None, None)?,
        image_repository: repository.map(Into::into),
        overrides: yaml::parse(overrides)?,
    };
    let host = Host {
        kubernetes: Version(1, 34, 3),
        kernel: Version(5, 10, 0),
        cri_endpoint: "unix:///s",
        timeout_seconds: 9,
    };
    yaml::parse(&kubeadm::configuration(&options, &host)?)
}

#[test]
fn a_kubeconfig_is_unchanged_after_add_and_remove() {
    let (mut config, admin) = (
        Kubeconfig::parse(WORK).unwrap(),
        Kubeconfig::parse(ADMIN).unwrap(),
    );
    assert!(!config.conflicts_with("https://other"));
    config.add(&admin);
    let once = config.clone();
    config.add(&admin);
    assert_eq!(config, once);
    assert_eq!(config.current_context(), "shoal");
    assert!(config.conflicts_with("https://other") && !config.conflicts_with("https://10.244.0.1:6443"));
    config.remove("work");
    assert_eq!(config.render(), WORK);
}

#[test]
fn overrides_merge_by_kind_and_argument_name() {
    let text = "kind: ClusterConfiguration\napiServer: {extraArgs: [{name: v, value: '2'}]}\n\
        scheduler: {extraArgs: [{name: leader-elect, value: 'true'}]}\n---\nkind: KubeletConfiguration\nmaxPods: 7\n---\n";
    let documents = configure(text, Some("mirror.example:5000/k8s/")).unwrap();
    assert_eq!(
        documents[1]["apiServer"]["extraArgs"],
        json!([{"name": "bind-address", "value": "10.244.0.1"}, {"name": "v", "value": "2"}])
    );
    assert_eq!(
        documents[1]["scheduler"]["extraArgs"],
        json!([{"name": "leader-elect", "value": "true"}])
    );
    assert_eq!(documents[1]["imageRepository"], "mirror.example:5000/k8s");
    assert_eq!(documents[2]["maxPods"], 7);
    assert_eq!(documents[3]["mode"], "iptables");
}

#[test]
fn invalid_options_are_refused_by_name() {
    for (overrides, repository, named) in [
        ("kind: Pod", None, "\"Pod\""),
        ("kind: ClusterConfiguration\netcd: 1", None, "etcd.local.dataDir"),
        ("", Some("https://mirror.example"), "--image-repository"),
    ] {
        assert!(
            configure(overrides, repository).unwrap_err().contains(named),
            "{named}"
        );
    }
    for pods in [
        "10.0.0.0/30",
        "10.1.0.1/16",
        "127.0.0.0/16",
        "fd00::/64",
        "10.96.1.0/24",
    ] {
        assert!(Network::new(Some(pods), None).unwrap_err().contains(pods));
    }
}

#[test]
fn old_or_mismatched_releases_are_refused() {
    let check = |a, b| kubeadm::check_versions(Version::find(a)?, Version::find(b)?);
    assert!(check("v1.34.1\n", "Kubernetes v1.34.3-dirty").is_ok());
    assert!(check("v1.30.9", "v1.30.9").is_err() && check("v1.33.0", "v1.34.0").is_err());
}

#[test]
fn only_specific_routes_conflict() {
    let check = |services| Network::new(None, services).unwrap().check_routes(ROUTES);
    assert!(
        check(None)
            .unwrap_err()
            .contains("10.96.0.0/24 on tun0: use --pod-network-cidr 192.168.255.0/24")
    );
    assert_eq!(check(Some("10.97.0.0/16")), Ok(()));
}

#[test]
fn iptables_cleanup_spares_other_chains() {
    let expected = "*nat\n-F KUBE-A\n-F CNI-HOSTPORT-DNAT\n-D OUTPUT -m comment --comment \"a b\" -j KUBE-A\n-X KUBE-A\n-X CNI-HOSTPORT-DNAT\nCOMMIT\n";
    assert_eq!(network::iptables_cleanup(SAVED), expected);
    assert!(!network::iptables_cleanup(&SAVED.replace("MINE", "CNI-DN-1")).contains("CNI"));
}

#[test]
fn dns_and_skipped_addons_do_not_block() {
    let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
    let pod = |name| json!({"spec": {"containers": [{"name": name}]}, "status": ready});
    let pods = [
        "etcd",
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
    ]
    .map(pod);
    let blocking = |overrides: &[Value]| -> Vec<String> {
        let all = status::components(
            &json!({"status": ready}),
            &json!({"items": pods}),
            &status::addons(overrides),
            "",
        );
        all.into_iter()
            .filter(status::Component::is_blocking)
            .map(|component| component.name)
            .collect()
    };
    assert_eq!(blocking(&[]), ["kube-proxy"]);
    assert!(blocking(&[json!({"skipPhases": ["addon/kube-proxy"]})]).is_empty());
}

#[test]
fn malformed_input_never_panics() {
    let seeds = [
        WORK,
        ADMIN,
        ROUTES,
        SAVED,
        "kind: ClusterConfiguration\nscheduler: {extraArgs: [1]}",
    ];
    shoal_tests_mutate::mutations(&seeds, 1000, |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let _ = (
            configure(&text, Some("a")),
            Version::find(&text),
            network::iptables_cleanup(&text),
        );
        let _ = Network::new(None, None).unwrap().check_routes(&text);
        if let Ok(mut config) = Kubeconfig::parse(&text) {
            config.add(&config.clone());
            config.remove("work");
            assert!(!config.conflicts_with(""), "{}", config.render());
        }
    });
}
