//! The Compose project: a service on a volume of its own, two on one volume, and one on `./data`.

use super::revisions::NEXT_IMAGE;
use serde_json::{Value, json};
use shoal_tests_cluster::IMAGE;
use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The service that the visitor writes to. It is the database, because most steps concern that.
pub const SITE: Role = Role::Db;
const PORT: &str = "8080";

/// A service, whatever its name is at present, and the file of records that it writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    Db,
    Api,
    Worker,
    Files,
}

impl Role {
    pub const ALL: [Role; 4] = [Role::Db, Role::Api, Role::Worker, Role::Files];

    pub fn name(self) -> &'static str {
        ["db", "api", "worker", "files"][self as usize]
    }

    /// The role of a service such as `db2`.
    pub fn of(service: &str) -> Option<Role> {
        Role::ALL
            .into_iter()
            .find(|role| service.starts_with(role.name()))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tool {
    Shoal,
    Docker,
}

pub struct Project {
    pub stack: String,
    pub checkout: PathBuf,
    pub edits: BTreeMap<Role, u32>,
    pub renames: BTreeMap<Role, u32>,
    /// These four concern the database.
    pub has_next_image: bool,
    pub has_backups: bool,
    pub has_standby: bool,
    pub has_health_check: bool,
    /// The directory of the writer and of the pipe for its acknowledgements.
    ledger: PathBuf,
}

impl Project {
    pub fn new(stack: String, checkout: PathBuf, ledger: &Path) -> Project {
        let writer = ledger.join("cgi-bin/writer.sh");
        std::fs::create_dir(ledger.join("cgi-bin")).unwrap();
        std::fs::write(&writer, include_str!("writer.sh")).unwrap();
        std::fs::set_permissions(writer, std::fs::Permissions::from_mode(0o755)).unwrap();
        std::fs::write(ledger.join("index.html"), super::visitor::page()).unwrap();
        std::fs::create_dir_all(&checkout).unwrap();
        Project {
            stack,
            checkout,
            edits: BTreeMap::new(),
            renames: BTreeMap::new(),
            has_next_image: false,
            has_backups: false,
            has_standby: false,
            has_health_check: false,
            ledger: ledger.into(),
        }
    }

    pub fn service(&self, role: Role) -> String {
        format!("{}_{}", self.stack, self.key(role))
    }

    pub fn image(&self, role: Role) -> &'static str {
        match role == Role::Db && self.has_next_image {
            true => NEXT_IMAGE,
            false => IMAGE,
        }
    }

    pub fn edit_all(&mut self) {
        for role in Role::ALL {
            *self.edits.entry(role).or_default() += 1;
        }
    }

    /// A private name, whose certificate is from the cluster's own CA.
    pub fn host_name(&self) -> String {
        format!("{}.internal", self.stack)
    }

    /// Creates or removes a file that the writer looks for.
    pub fn set_flag(&self, name: &str, is_set: bool) {
        match is_set {
            true => std::fs::write(self.ledger.join(name), "").unwrap(),
            false => std::fs::remove_file(self.ledger.join(name)).unwrap(),
        }
    }

    pub fn key(&self, role: Role) -> String {
        format!("{}{}", role.name(), self.renames.get(&role).unwrap_or(&0))
    }

    /// The file in the form that `docker compose config` prints, which saves a run of Compose at each deploy.
    pub fn file(&self, tool: Tool) -> Value {
        // `docker stack deploy` cannot send `./data`, so its file leaves that service alone.
        let roles = Role::ALL
            .into_iter()
            .filter(|role| tool == Tool::Shoal || *role != Role::Files);
        let services: BTreeMap<_, _> = roles
            .map(|role| (self.key(role), self.definition(role)))
            .collect();
        let named = |key: &str| json!({"name": format!("{}_{key}", self.stack)});
        let mut file = json!({
            "services": services,
            "volumes": {"own": named("own"), "common": named("common")},
            "networks": {"default": named("default")},
        });
        let site = &mut file["services"][self.key(SITE)];
        site["environment"]["PORT"] = PORT.into();
        site["deploy"]["labels"] = json!({"shoal.http.host": self.host_name(), "shoal.http.port": PORT});
        if self.has_health_check {
            site["healthcheck"] = json!({"test": ["CMD", "true"], "interval": "2s"});
        }
        let deploy = &mut file["services"][self.key(Role::Db)]["deploy"];
        // Docker's file is that of a colleague who knows nothing of the protection.
        if self.has_backups && tool == Tool::Shoal {
            deploy["labels"]["shoal.backup"] = self.stack.as_str().into();
            deploy["labels"]["shoal.backup.schedule"] = "off".into();
            // Other tests can prolong a freeze beyond the default limit.
            deploy["labels"]["shoal.volumes.max-freeze"] = "10s".into();
        }
        if self.has_standby && tool == Tool::Shoal {
            deploy["labels"]["shoal.volumes.standby"] = "1s".into();
        }
        match tool {
            Tool::Shoal => file["name"] = self.stack.as_str().into(),
            Tool::Docker => file["version"] = "3.8".into(),
        }
        file
    }

    fn definition(&self, role: Role) -> Value {
        let (kind, source) = match role {
            Role::Db => ("volume", "own".into()),
            Role::Api | Role::Worker => ("volume", "common".into()),
            Role::Files => ("bind", self.checkout.join("data")),
        };
        let edits = self.edits.get(&role).unwrap_or(&0).to_string();
        let quick = json!({"monitor": "100ms"});
        let mut data = json!({"type": kind, "source": source, "target": "/data"});
        if role == Role::Files {
            data["bind"] = json!({"create_host_path": true});
        }
        json!({
            "image": self.image(role),
            "command": ["sh", "/ledger/cgi-bin/writer.sh", role.name()],
            "environment": {"EDITS": edits, "HOST": "{{.Node.Hostname}}", "TASK": "{{.Task.ID}}"},
            // A pipe takes writes on a read-only mount, so the ledger does not count as the service's data.
            "volumes": [data, {"type": "bind", "source": self.ledger, "target": "/ledger", "read_only": true}],
            "networks": {"default": null},
            "stop_grace_period": "5s",
            "deploy": {"update_config": quick, "rollback_config": quick, "restart_policy": {"condition": "any", "delay": "100ms"}},
        })
    }
}
