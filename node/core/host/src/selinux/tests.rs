use super::*;
use shoal_api_types::container::Config;
use shoal_api_types::labels::SELINUX_RELABEL;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const CONTEXTS: &str = "# file = x\nprocess = \"u:r:container_t:s0\"\nfile=\"u:object_r:file_t:s0\"\nro_file=\"u:object_r:ro_t:s0\"\n";
const PASSWD: &str =
    "root:x:0:0::/root:/bin/sh\npg:x:26:26::/var/lib/pg:/bin/sh\nann:x:1000:1000::/data/people/ann:/bin/sh\n";

fn parse(options: &str) -> Result<Options, String> {
    Options::parse(&Vec::from_iter(options.split(' ').map(String::from)))
}

fn binds(label: &str) -> Result<Vec<String>, String> {
    let mut config = Config::default();
    config.labels.insert(SELINUX_RELABEL, label.to_owned());
    Ok(relabelled_binds(&config)?
        .iter()
        .map(|(path, mode)| format!("{path} {mode}"))
        .collect())
}

#[test]
fn options_replace_fields_of_the_policys_labels() {
    let labels = Labels::of_policy(CONTEXTS).unwrap().at_level("s0:c1,c2");
    assert_eq!(labels.process, "u:r:container_t:s0:c1,c2");
    assert_eq!(labels.for_files(Sharing::Shared), "u:object_r:file_t:s0");
    let options =
        parse("label=type:web.process label:level:s0:c7,c9 label=filetype:web_t apparmor=x").unwrap();
    let labels = labels.with(&options);
    assert_eq!(labels.process, "u:r:web.process:s0:c7,c9");
    assert_eq!(labels.mount, "u:object_r:web_t:s0:c7,c9");
    assert_eq!(
        security_options(&options.context),
        ["label=level:s0:c7,c9", "label=type:web.process"]
    );
    assert!(parse("disable").unwrap().context.disable);
    for wrong in [
        "label=",
        "label=type",
        "label=type:",
        "label=kind:x",
        "label=type:a:b",
        "label=level:s0\",ro",
    ] {
        assert!(parse(wrong).is_err(), "{wrong}");
    }
    assert_eq!(
        Labels::of_policy("process = u:r:t\nfile = u:r:t"),
        None,
        "a policy without levels"
    );
}

#[test]
fn levels_are_stable_and_never_taken_twice() {
    let mut taken = BTreeSet::new();
    for n in 0..5000 {
        let level = free_level(&(n / 2).to_string(), |level| taken.contains(level)).unwrap();
        assert!(taken.insert(level));
    }
    assert_eq!(free_level("web", |_| false), free_level("web", |_| false));
    assert_eq!(free_level("web", |_| true), None);
}

#[test]
fn the_hosts_own_paths_are_not_relabelled() {
    let protected = Protected {
        data_root: "/disk/shoal".into(),
        exec_root: "/run/shoal".into(),
        homes: Protected::homes_in(PASSWD).map(PathBuf::from).collect(),
    };
    let refused = "/ /usr /usr/local /usr/lib/x /etc /etc/shadow /var /run /dev/sda /dev/shm /home /home/bob /root/.ssh/key \
        /data/people /data/people/ann /disk /disk/shoal/layers /disk/shoal/volumes/db /run/shoal/c /run/user/1000";
    for path in refused.split(' ') {
        assert!(protected.refusal(Path::new(path)).is_some(), "{path}");
    }
    let allowed = "/srv/db /etc/nginx /var/lib/pg /home/bob/site /root/app /usrdata /disk/db /disk/shoal/volumes/db/_data /dev/shm/x";
    for path in allowed.split(' ') {
        assert_eq!(protected.refusal(Path::new(path)), None, "{path}");
    }
}

#[test]
fn a_services_label_names_its_binds() {
    assert_eq!(binds("/data/:Z, /a:b:z").unwrap(), ["/a:b z", "/data Z"]);
    for wrong in ["", "/data", "data:z", "/data:ro"] {
        assert!(binds(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn mutated_input_never_panics_or_ends_a_quotation() {
    let labels = Labels::of_policy(CONTEXTS).unwrap();
    let seeds = [CONTEXTS, PASSWD, "label=level:s0:c1,c2 label=user:u", "/a:z,/b:Z"];
    shoal_tests_mutate::mutations(&seeds, 4000, |input| {
        let text = String::from_utf8_lossy(input);
        let _ = (
            Labels::of_policy(&text),
            Protected::homes_in(&text).count(),
            binds(&text),
        );
        if let Ok(options) = parse(&text) {
            assert!(!labels.with(&options).mount.contains('"'));
        }
    });
}
