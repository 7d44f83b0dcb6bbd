//! Deploys of a new version of all services, which may be bad and lose their client or leader. One whole version must serve afterwards.

use super::Failure;
use super::observe::{items, poll};
use super::operator::{Operator, Outcome};
use super::project::{Role, Tool};
use super::steps::{Flaw, Release};
use serde_json::{Value, json};
use shoal_tests_cluster::{Cluster, IMAGE};
use std::collections::BTreeMap;
use std::time::Duration;

/// The database's other image.
pub const NEXT_IMAGE: &str = "shoaltest:next";
/// For a request that a killed client has just sent to be stored.
const REQUEST_TIME: Duration = Duration::from_secs(2);

/// The edits and the image of each role's running task.
type Version = BTreeMap<Role, (String, String)>;

pub fn load_next_image(cluster: &Cluster) {
    let (first, archive) = (&cluster.hosts[0], cluster.world.dir().join("next.tar"));
    let archive = archive.to_str().unwrap();
    let container = first.docker_ok(&["create", IMAGE, "true"]);
    first.docker_ok(&["commit", &container, NEXT_IMAGE]);
    first.docker_ok(&["rm", &container]);
    first.docker_ok(&["save", "-o", archive, NEXT_IMAGE]);
    for host in &cluster.hosts[1..] {
        host.docker_ok(&["load", "-i", archive]);
    }
}

impl Operator<'_> {
    pub fn release(&mut self, release: Release) -> Outcome {
        self.bring_up()?;
        self.activate()?;
        // A service that is scaled to 0 cannot fail.
        let is_good = !self.has_diverged && self.deploy(Tool::Shoal, "--prune --timeout 30s")?;
        if !is_good || self.serving() != Ok(self.planned()) {
            return Ok(false);
        }
        let (old, number) = (self.planned(), self.last_revision()?["Number"].clone());
        let earlier = (self.project.edits.clone(), self.project.has_next_image);
        self.project.edit_all();
        self.project.has_next_image ^= release.changes_image;

        self.kill_after = release.kill;
        let (file, stack) = (self.file_with(release.flaw), self.project.stack.clone());
        let is_done = self.deploy_file(Tool::Shoal, "", &file, &stack)?;
        if !is_done {
            std::thread::sleep(REQUEST_TIME);
        }
        let last = self.last_revision()?;
        let outcome = last["Outcome"].as_str().filter(|_| last["Number"] != number);
        println!("    outcome: {outcome:?}");
        let is_expected = match outcome {
            None => release.kill.is_some() && !is_done,
            Some("succeeded") => release.flaw.is_none() && (is_done || release.kill.is_some()),
            Some("returned") => release.flaw.is_some() && !is_done,
            Some("failed") => release.flaw.is_some() && !is_done && release.changes_image,
            Some(_) => false,
        };
        self.require(is_expected, "a deploy has the wrong outcome")?;
        if outcome == Some("succeeded") {
            return self.await_serving(&self.planned());
        }
        if outcome == Some("failed") {
            let is_named = release.kill.is_some() || self.output.contains("shoal stack rollback");
            self.require(is_named, "a failed version stays without a remedy")?;
            let is_back = self.run(Tool::Shoal, &format!("stack rollback {stack}"))?;
            self.require(is_back, "the remedy of a failed deploy fails")?;
        }
        (self.project.edits, self.project.has_next_image) = earlier;
        self.await_serving(&old)
    }

    fn file_with(&self, flaw: Option<(Role, Flaw)>) -> Value {
        let mut file = self.project.file(Tool::Shoal);
        let Some((role, flaw)) = flaw else { return file };
        let service = &mut file["services"][self.project.key(role)];
        // The project's monitor time is too short to see any failure.
        service["deploy"]["update_config"] = json!({});
        match flaw {
            Flaw::Exits => service["command"] = json!(["sh", "-c", "exit 3"]),
            Flaw::NoProgram => service["command"] = json!(["/missing"]),
            Flaw::Unhealthy => {
                service["healthcheck"] = json!({"test": ["CMD", "false"], "interval": "1s", "retries": 2});
                service["deploy"]["labels"]["shoal.update.progress-deadline"] = "8s".into();
            }
        }
        file
    }

    /// Waits until it has ended.
    fn last_revision(&self) -> Result<Value, Failure> {
        poll("a revision does not end", |_| {
            let history = self.get(&format!("/shoal/stacks/{}/revisions", self.project.stack))?;
            match items(&history["Revisions"]).max_by_key(|it| it["Number"].as_u64()) {
                Some(last) if last["Outcome"] != "applying" => Ok(last.clone()),
                _ => Err(history.to_string()),
            }
        })
    }

    fn planned(&self) -> Version {
        let version = |role| {
            let edits = self.project.edits.get(&role).unwrap_or(&0);
            (role, (format!("EDITS={edits}"), self.project.image(role).into()))
        };
        Role::ALL.map(version).into()
    }

    fn serving(&self) -> Result<Version, String> {
        let (services, tasks) = (self.get("/services")?, self.get("/tasks")?);
        let mut serving = Version::new();
        for task in items(&tasks).filter(|task| task["Status"]["State"] == "running") {
            let service = items(&services).find(|service| service["ID"] == task["ServiceID"]);
            let container = &task["Spec"]["ContainerSpec"];
            let mut variables = items(&container["Env"]).filter_map(Value::as_str);
            let edits = variables.find(|it| it.starts_with("EDITS=")).unwrap_or_default();
            let image = container["Image"].as_str().and_then(|it| it.split('@').next());
            let role = service.and_then(|service| self.role_of(service));
            let version = (edits.into(), image.unwrap_or_default().into());
            if role.is_none_or(|role| serving.insert(role, version).is_some()) {
                return Err(format!("task {} is one too many", task["ID"]));
            }
        }
        Ok(serving)
    }

    fn await_serving(&self, wanted: &Version) -> Outcome {
        poll("no whole revision serves", |_| match self.serving()? {
            serving if serving == *wanted => Ok(true),
            serving => Err(format!("{serving:?} instead of {wanted:?}")),
        })
    }
}
