use super::*;
use serde_json::json;

fn flags(options: Value) -> Args {
    Args {
        options: options.as_object().unwrap().clone(),
        ..Args::default()
    }
}

fn with_file(options: Value, text: &str) -> Result<Loaded, String> {
    merge(
        &flags(options),
        Some((Path::new("/d.json"), text)),
        &Default::default(),
    )
    .map_err(|e| e.to_string())
}

#[test]
fn file_and_flags_add_up() {
    let loaded = with_file(
        json!({"debug": true, "firewall-backend": "iptables", "userland-proxy": false}),
        r#"{"labels": ["a=b"], "insecure-registries": ["r:5000"], "log-opts": {"max-size": "1m"}}"#,
    )
    .unwrap();
    assert!(loaded.config.debug && loaded.config.live_restore);
    assert_eq!(loaded.config.labels, ["a=b"]);
    assert_eq!(loaded.config.log_opts["max-size"], "1m");
    assert_eq!(
        loaded.warnings,
        ["option \"firewall-backend\" has no effect here: the daemon always uses nftables"]
    );
    assert!(!loaded.config.userland_proxy && loaded.config.ip_forward);
}

#[test]
fn dockers_refusals_in_dockers_words() {
    let validation = "merged configuration validation from file and command line flags failed";
    for (flags, file, reason) in [
        (
            json!({"debug": true, "labels": ["c=d"]}),
            r#"{"labels": ["a=b"], "debug": true}"#,
            "the following directives are specified both as a flag and in the configuration file: debug: (from \
             flag: true, from file: true), labels: (from flag: [c=d], from file: [a=b])"
                .to_owned(),
        ),
        (
            json!({}),
            r#"{"a": 1, "b": {"c": 1}, "features": {"x": true}}"#,
            "the following directives don't match any configuration option: a, c".into(),
        ),
        (
            json!({}),
            r#"{"debug": "x"}"#,
            "invalid JSON: json: cannot unmarshal string into Go struct field Config.debug of type bool".into(),
        ),
        (
            json!({}),
            r#"{"debug": true"#,
            "invalid JSON: unexpected end of JSON input".into(),
        ),
        (
            json!({}),
            "[]",
            "invalid JSON: json: cannot unmarshal array into Go value of type map[string]interface {}".into(),
        ),
        (
            json!({}),
            r#"{"log-level": "foo"}"#,
            format!("{validation}: invalid logging level: foo"),
        ),
        (
            json!({}),
            r#"{"hosts": ["x://"]}"#,
            format!("{validation}: invalid bind address (x://): unsupported proto 'x'"),
        ),
        (
            json!({}),
            r#"{"labels": ["x"]}"#,
            format!("{validation}: bad attribute format: x"),
        ),
        (
            json!({}),
            r#"{"max-concurrent-downloads": -1}"#,
            format!("{validation}: invalid max concurrent downloads: -1"),
        ),
        (
            json!({}),
            r#"{"registry-mirrors": ["x"]}"#,
            format!(
                "{validation}: invalid mirror: no scheme specified for \"x\": must use either 'https://' or \
                 'http://'"
            ),
        ),
    ] {
        assert_eq!(
            with_file(flags, file).unwrap_err(),
            format!("unable to configure the Docker daemon with file /d.json: {reason}")
        );
    }
    for bad in [
        r#"{"mtu": 99999}"#,
        r#"{"metrics-addr": "x"}"#,
        r#"{"runtimes": {"runc": {"path": "x"}}}"#,
    ] {
        with_file(json!({}), bad).unwrap_err();
    }
    assert_eq!(with_file(json!({}), "").unwrap().config, Config::default());
}

#[test]
fn options_of_networks_are_by_driver() {
    let command = crate::args::command();
    let matches = command.get_matches_from([
        "shoald",
        "--default-network-opt=bridge=com.docker.network.driver.mtu=1450",
        "--default-network-opt=bridge=a=b=c",
    ]);
    let args = crate::args::read(&matches).unwrap();
    let config = merge(&args, None, &Default::default()).unwrap().config;
    let of = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
        let own = |(k, v): &(&str, &str)| (k.to_string(), v.to_string());
        pairs.iter().map(own).collect()
    };
    let wanted = of(&[("com.docker.network.driver.mtu", "1450"), ("a", "b=c")]);
    assert_eq!(config.default_network_opts["bridge"], wanted);
    let file = r#"{"default-network-opts": {"overlay": {"com.docker.network.driver.mtu": "1400"}}}"#;
    let config = with_file(json!({}), file).unwrap().config;
    assert_eq!(
        config.default_network_opts["overlay"],
        of(&[("com.docker.network.driver.mtu", "1400")])
    );
}

#[test]
fn grouped_keys_and_flags_of_the_same_map() {
    let loaded = with_file(
        json!({"runtimes": {"b": {"path": "/b"}}}),
        r#"{"proxies": {"http-proxy": "http://p"}, "runtimes": {"a": {"path": "/a", "runtimeArgs": ["-v"]}},
            "default-ulimits": {"nofile": {"Name": "nofile", "Soft": 1, "Hard": 2}}, "default-shm-size": "8.0m",
            "default-address-pools": [{"base": "10.77.0.0/16", "size": 24}], "min-api-version": "1.30"}"#,
    )
    .unwrap();
    let config = loaded.config;
    assert_eq!(config.http_proxy, "http://p");
    assert_eq!(config.runtimes.keys().collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(config.runtimes["a"].runtime_args, ["-v"]);
    assert_eq!(config.ulimits().unwrap(), [("nofile".to_owned(), 1, 2)]);
    assert_eq!(
        (config.shm_bytes().unwrap(), config.min_api_version().unwrap()),
        (8 << 20, 30)
    );
    assert_eq!(config.address_pools().unwrap().len(), 1);
    let refused = with_file(json!({}), r#"{"labels": ["a=b", "a=c"]}"#).unwrap_err();
    assert!(
        refused.ends_with("/d.json: conflict labels for a=c and a=b"),
        "{refused}"
    );
}
