//! What becomes of the binds of a project in `/p`, or in the other checkout `/q`.

use crate::{cluster, stack, text};
use serde_json::{from_value, json};
use shoal_api_types::swarm::{Service, ServiceSpec, VolumeRecord};
use shoal_node_core_compose::project_files::{Archive, Files, OnNode, PackRequest, Packed, PathKind, attach};
use shoal_node_core_compose::{Action, Cluster, plan};

#[derive(Default)]
pub struct Deploy {
    pub cluster: Cluster,
    pub records: Vec<VolumeRecord>,
    pub client: Client,
    pub archives: Vec<Archive>,
    pub refusals: String,
    pub notes: String,
}

#[derive(Default)]
pub struct Client {
    version: usize,
    /// Sources or project paths, with spaces between them.
    pub missing: &'static str,
    pub on_node: &'static str,
    pub other_checkout: Option<&'static str>,
    link: &'static str,
    owner: usize,
    /// As a release that sent all owners.
    keeps_owners: bool,
}

impl Files for Client {
    fn project_path(&self, source: &str) -> Option<String> {
        if let Some(outside) = source.strip_prefix("/up/") {
            return Some(format!("../{outside}"));
        }
        let path = source.strip_prefix("/p").or(source.strip_prefix("/q"))?;
        Some(path.strip_prefix('/').unwrap_or(".").into())
    }

    fn kind(&self, source: &str) -> PathKind {
        if self.missing.split(' ').any(|missing| missing == source) {
            PathKind::Missing
        } else {
            PathKind::Folder
        }
    }

    fn pack(&self, request: &PackRequest) -> Result<Packed, String> {
        Ok(Packed {
            digest: format!(
                "sha256:{:064}",
                self.version
                    + 100 * usize::from(request.source == self.missing)
                    + 1000 * self.owner * usize::from(self.keeps_owners || !request.drops_owners)
            ),
            absolute_links: self
                .link
                .split_terminator(' ')
                .map(|target| ("./link".into(), target.into()))
                .collect(),
            ..Packed::default()
        })
    }

    fn ignored(&self, _: &str) -> Result<std::collections::BTreeSet<String>, String> {
        Ok(Default::default())
    }

    fn other_checkout(&self) -> Option<&str> {
        self.other_checkout
    }

    fn on_node(&self, source: &str, _: Option<&str>) -> Option<OnNode> {
        (source == self.on_node).then(|| OnNode {
            node_id: "b".into(),
            path: source.into(),
            requested: false,
        })
    }
}

/// `NAME=SOURCE:TARGET[:ro],... ...` as services.
fn services(short: &str) -> String {
    let bind = |text: &str| {
        let parts: Vec<&str> = text.split(':').collect();
        json!({"type": "bind", "source": parts[0], "target": parts[1], "read_only": parts.len() > 2})
    };
    let service = |text: &str| {
        let (name, binds) = text.split_once('=').unwrap();
        format!(
            "{name}: {{image: i, volumes: {}}}",
            json!(Vec::from_iter(binds.split(',').map(bind)))
        )
    };
    Vec::from_iter(short.split(' ').map(service)).join(", ")
}

impl Deploy {
    pub fn new() -> Self {
        Self {
            cluster: cluster(),
            ..Self::default()
        }
    }

    /// With a service as a release that sent no folders wrote it, with `--data-node b`.
    pub fn after_earlier_release(short: &str) -> Self {
        let mut translated = stack(&services(short));
        let mut deploy = Self::new();
        for service in &mut translated.services {
            let template = &mut service.spec.task_template;
            template
                .placement
                .get_or_insert_default()
                .constraints
                .push("node.hostname==b".into());
            let secrets = &mut template.container_spec.as_mut().unwrap().secrets;
            for file in secrets.iter_mut().filter_map(|secret| secret.file.as_mut()) {
                (file.uid, file.gid, file.mode) = ("0".into(), "0".into(), 0o444);
            }
            deploy.store(service.spec.clone());
        }
        deploy
    }

    /// As `docker stack deploy` does it.
    pub fn run_docker(&mut self, short: &str) {
        for service in stack(&services(short)).services {
            let previous = self
                .cluster
                .service(&service.spec.name)
                .map(|old| old.spec.clone());
            self.store(service.spec);
            self.cluster.services.last_mut().unwrap().previous_spec = previous;
        }
    }

    fn store(&mut self, spec: ServiceSpec) {
        self.cluster
            .services
            .retain(|service| service.spec.name != spec.name);
        self.cluster.services.push(Service {
            id: spec.name.clone(),
            spec,
            ..Service::default()
        });
    }

    /// Returns whether a task restarts.
    pub fn run(&mut self, short: &str) -> bool {
        let mut stack = stack(&services(short));
        let findings;
        (self.archives, findings) = attach(&mut stack, &self.client, &self.cluster, &self.records);
        self.refusals = text(&findings.refusals);
        self.notes = text(&findings.notes);
        if !self.refusals.is_empty() {
            return false;
        }
        let steps = plan(&stack, &self.cluster, &[], true).steps;
        let restarts = steps.iter().any(|step| step.action == Action::Restart);
        let specs: Vec<ServiceSpec> = steps.into_iter().map(|step| step.spec).collect();
        self.cluster.services.clear();
        specs.into_iter().for_each(|spec| self.store(spec));
        restarts
    }

    pub fn spec(&self, name: &str) -> &ServiceSpec {
        &self.cluster.service(&format!("p_{name}")).unwrap().spec
    }

    pub fn mounts(&self, name: &str) -> String {
        let mounts = self.spec(name).task_template.mounts().map(|mount| {
            let source = mount.source.split(':').next().unwrap();
            let subpath = mount
                .volume_options
                .as_ref()
                .map(|options| format!("/{}", options.subpath));
            format!("{source}{}:{}", subpath.unwrap_or_default(), mount.target)
        });
        Vec::from_iter(mounts).join(" ")
    }

    fn remove_stack(&mut self, recorded: &str) {
        self.cluster.services.clear();
        self.records = from_value(json!([{"Name": recorded, "Stack": "p", "State": "current"}])).unwrap();
    }
}

#[test]
fn neither_another_user_nor_an_upgrade_restarts_a_reader() {
    let (mut deploy, file) = (Deploy::new(), "db=/p/initdb:/i:ro");
    (deploy.client.owner, deploy.client.keeps_owners) = (1, true);
    deploy.run(file);
    deploy.client.keeps_owners = false;
    assert!(!deploy.run(file));
    deploy.client.version += 1;
    assert!(deploy.run(file));
    deploy.client.owner = 2;
    assert!(!deploy.run(file));
}

#[test]
fn only_changed_content_restarts_a_service() {
    let mut deploy = Deploy::new();
    deploy.run("a=/p/data:/d,/p/conf:/c:ro,/host:/c/in");
    assert_eq!(
        deploy.mounts("a"),
        "p_bind.data/files:/d shoal-files:/c /host:/c/in"
    );
    assert!(deploy.archives[0].request.mount_points.contains_key("in"));
    deploy.client.missing = "/q/data";
    assert!(!deploy.run("a=/q/data:/d,/q/conf:/c:ro,/host:/c/in"));
    deploy.client.version += 1;
    assert!(deploy.run("a=/q/data:/d,/q/conf:/c:ro,/host:/c/in"));
}

#[test]
fn data_keeps_its_volume_when_other_binds_change() {
    let mut deploy = Deploy::new();
    deploy.run("db=/p/data/db:/d all=/p/data:/all");
    assert_eq!(deploy.mounts("db"), "p_bind.data/files/db:/d");
    assert!(!deploy.run("db=/p/data/db:/d"));
    deploy.remove_stack("p_bind.data");
    deploy.run("db=/p/data/db:/d app=/p:/app backup=/p:/src:ro");
    assert_eq!(deploy.mounts("db"), "p_bind.data/files/db:/d");
    assert_eq!(
        deploy.mounts("app"),
        "p_bind../files:/app p_bind.data/files:/app/data"
    );
    assert_eq!(
        deploy.mounts("backup"),
        "p_bind../files:/src p_bind.data/files:/src/data"
    );
    assert!(deploy.archives[0].request.left_out.contains("data"));
}

#[test]
fn a_reader_sees_what_a_task_writes() {
    let mut deploy = Deploy::new();
    deploy.run("a=/p/www/up:/up b=/p/www:/www:ro c=/p/www/up:/up:ro");
    assert_eq!(
        deploy.mounts("b"),
        "shoal-files:/www p_bind.www--up/files:/www/up"
    );
    assert_eq!(deploy.mounts("c"), "p_bind.www--up/files:/up");
}

#[test]
fn data_on_a_node_stays_in_place() {
    let mut used = Deploy::new();
    used.client.on_node = "/p/data";
    used.run("db=/p/data:/d");
    assert_eq!(
        json!(used.spec("db").task_template.placement)["Constraints"],
        json!(["node.id==b"])
    );
    for mut deploy in [used, Deploy::after_earlier_release("db=/p/data:/d")] {
        assert!(!deploy.run("db=/q/data:/d"));
        deploy.run("renamed=/q/data:/d reader=/q/data/logs:/logs:ro");
        assert_eq!(deploy.mounts("renamed"), "/p/data:/d");
        assert_eq!(deploy.mounts("reader"), "/p/data/logs:/logs");
        deploy.remove_stack("/p/data");
        deploy.run("db=/q/data:/d,/q/other:/o");
        assert_eq!(deploy.mounts("db"), "/p/data:/d p_bind.other/files:/o");
    }
}

#[test]
fn an_earlier_release_s_service_restarts_only_for_a_change() {
    let file = "a=/p/conf:/c:ro,/p/key.pem:/k:ro";
    let mut deploy = Deploy::after_earlier_release(file);
    let before = deploy.spec("a").task_template.clone();
    assert!(!deploy.run(file) && !deploy.run(file));
    assert_eq!(deploy.spec("a").task_template, before);
    deploy.client.version += 1;
    assert!(deploy.run(file));
    assert_eq!(deploy.mounts("a"), "shoal-files:/c");
    let secret = &json!(deploy.spec("a").task_template.container_spec)["Secrets"][0]["File"];
    assert_eq!(
        *secret,
        json!({"Name": "/k", "UID": "70", "GID": "70", "Mode": 0o600})
    );
}

#[test]
fn a_volume_that_binds_a_project_folder_is_seeded() {
    let mut stack = stack("a: {image: i, volumes: [{type: volume, source: v, target: /d}]}");
    let mount = &mut stack.services[0]
        .spec
        .task_template
        .container_spec
        .as_mut()
        .unwrap()
        .mounts[0];
    let driver = json!({"Options": {"type": "none", "o": "bind", "device": "/p/data"}});
    mount.volume_options.as_mut().unwrap().driver_config = from_value(driver).unwrap();
    let mut deploy = Deploy::new();
    let earlier = stack.services[0].spec.clone();
    for (deployed, expected) in [(None, "p_bind.data/files:/d"), (Some(earlier.clone()), "p_v/:/d")] {
        deploy.cluster.services.clear();
        deployed.into_iter().for_each(|spec| deploy.store(spec));
        stack.services[0].spec = earlier.clone();
        attach(&mut stack, &deploy.client, &deploy.cluster, &[]);
        deploy.store(stack.services[0].spec.clone());
        assert_eq!(deploy.mounts("a"), expected);
    }
}

#[test]
fn what_would_lose_files_is_refused() {
    let mut deploy = Deploy::new();
    deploy.client.link = "/usr/bin/python3 /c/available/site /dev/stdout";
    deploy.run("a=/p/conf:/c:ro,/p/data:/d");
    assert_eq!(deploy.refusals, "");
    for (missing, link, file, refusal) in [
        (
            "",
            "/etc/shadow",
            "a=/p/conf:/c:ro",
            "./link leads out of the project",
        ),
        ("/p/conf", "", "a=/p/conf:/c:ro", "./conf: does not exist"),
    ] {
        (deploy.client.missing, deploy.client.link) = (missing, link);
        deploy.run(file);
        assert!(
            deploy.refusals.starts_with("services.a.volumes") && deploy.refusals.contains(refusal),
            "{}",
            deploy.refusals
        );
    }
}

#[test]
fn only_host_paths_are_relabelled_for_selinux() {
    let bind = |source, target, mode| json!({"type": "bind", "source": source, "target": target, "bind": {"selinux": mode}});
    let binds = json!([
        bind("/p/data", "/a", "Z"),
        bind("/srv/b", "/b", "Z"),
        bind("/srv/c", "/c", "z")
    ]);
    let mut stack = stack(&format!(
        "a: {{image: i, volumes: {binds}, security_opt: ['label:level:s0:c1,c2']}}"
    ));
    attach(&mut stack, &Client::default(), &cluster(), &[]);
    let container = json!(stack.services[0].spec.task_template.container_spec);
    assert_eq!(container["Labels"]["shoal.selinux.relabel"], "/b:Z,/c:z");
    assert_eq!(container["Privileges"]["SELinuxContext"]["Level"], "s0:c1,c2");
}

#[test]
fn only_a_bind_that_remains_prevents_automatic_failover() {
    let client = Client {
        on_node: "/p/used",
        ..Client::default()
    };
    for (source, is_refused) in [("/p/data", false), ("/p/used", true), ("/srv/data", true)] {
        let mut stack = stack(&format!(
            "db: {{image: i, volumes: [{{type: bind, source: {source}, target: /d}}], \
             x-shoal: {{volumes: {{standby: 1m, failover: auto}}}}}}"
        ));
        let cluster = cluster();
        let mut findings = attach(&mut stack, &client, &cluster, &[]).1.refusals;
        findings.extend(plan(&stack, &cluster, &[], false).findings.refusals);
        let refusals = text(&findings);
        match is_refused {
            true => assert!(
                refusals.contains(&format!("bind mount of {source}")),
                "{refusals}"
            ),
            false => assert_eq!(refusals, ""),
        }
    }
}
