//! The check after each step: every service writes, waits and says why, or has no replica; and its records are intact.

use super::Failure;
use super::operator::Operator;
use super::project::Role;
use serde_json::Value;
use shoal_tests_harness::request;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(60);
/// A wait that no unavailable node explains may be a passing one, such as for a task that stops.
const WAIT_MIN: Duration = Duration::from_secs(8);

/// The error of an attempt describes what is still missing.
pub fn poll<T>(
    kind: &'static str,
    mut attempt: impl FnMut(Duration) -> Result<T, String>,
) -> Result<T, Failure> {
    let start = Instant::now();
    loop {
        match attempt(start.elapsed()) {
            Ok(done) => return Ok(done),
            Err(detail) if start.elapsed() > TIMEOUT => return Err(Failure { kind, detail }),
            Err(_) => std::thread::sleep(Duration::from_millis(100).max(start.elapsed() / 10)),
        }
    }
}

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl Operator<'_> {
    pub fn get(&self, path: &str) -> Result<Value, String> {
        let start = Instant::now();
        let answer = request(&self.cluster.hosts[self.via].socket(), "GET", path, None);
        if start.elapsed() > WAIT_MIN {
            println!(
                "    GET {path} took {:.0?} on host{}",
                start.elapsed(),
                self.via + 1
            );
        }
        match answer {
            Ok(answer) if answer.status == 200 => Ok(answer.json()),
            Ok(answer) => Err(format!("GET {path}: {}", answer.text())),
            Err(error) => Err(format!("GET {path}: {error}")),
        }
    }

    /// In the order of the hosts.
    fn nodes(&self) -> Result<Vec<Value>, String> {
        let mut nodes: Vec<Value> = items(&self.get("/nodes")?).cloned().collect();
        nodes.sort_by_key(|node| text(&node["Description"]["Hostname"]).to_owned());
        Ok(nodes)
    }

    pub fn await_node(&self, index: usize, ready: bool) -> Result<(), Failure> {
        poll("a node keeps its state", |_| {
            let status = &self.nodes()?[index]["Status"];
            ((status["State"] == "ready") == ready)
                .then_some(())
                .ok_or(format!("host{}: {status}", index + 1))
        })
    }

    pub fn unavailable_nodes(&self) -> Result<BTreeSet<usize>, Failure> {
        let nodes = poll("the managers do not respond", |_| self.nodes())?;
        let is_drained = |index: &usize| nodes[*index]["Spec"]["Availability"] != "active";
        Ok((0..3).filter(is_drained).chain(self.down).collect())
    }

    pub fn settle(&mut self, may_wait: bool) -> Result<(), Failure> {
        let acknowledged = self.visitor.take_acknowledged();
        self.acks.extend(self.pipe.take());
        let earlier = self.acks.len();
        let settled = poll("a service neither writes nor says why it waits", |elapsed| {
            self.watch_site();
            self.acks.extend(self.pipe.take());
            let services = self.get("/services")?;
            let writers = self.acks[earlier..].iter().map(|ack| ack.task()).collect();
            self.check_tasks(&services, &writers, may_wait.then_some(elapsed))
        });
        // Includes the last records of tasks that the final attempt found stopped.
        self.acks.extend(self.pipe.take());
        let writes = |role| self.acks[earlier..].iter().any(|ack| ack.role == role);
        let both_write = writes(Role::Api) && writes(Role::Worker);
        self.visits.check(&self.acks, &acknowledged)?;
        for ack in std::mem::take(&mut self.acks) {
            self.logs[ack.role as usize].accept(&ack)?;
        }
        settled?.iter().for_each(|wait| println!("    {wait}"));
        let [api, worker] = [Role::Api, Role::Worker].map(|role| &self.logs[role as usize].host);
        if both_write && api != worker && !self.has_diverged {
            return Err(Failure {
                kind: "the users of one volume are apart",
                detail: format!("{api} and {worker}"),
            });
        }
        Ok(())
    }

    pub fn role_of(&self, service: &Value) -> Option<Role> {
        Role::of(text(&service["Spec"]["Name"]).strip_prefix(&format!("{}_", self.project.stack))?)
    }

    /// Returns the reasons of the services that wait. `waited` is `None` if none may.
    fn check_tasks(
        &self,
        services: &Value,
        writers: &BTreeSet<&str>,
        waited: Option<Duration>,
    ) -> Result<Vec<String>, String> {
        let (tasks, nodes) = (self.get("/tasks")?, self.nodes()?);
        let is_on = |task: &Value, node: &Value| task["NodeID"] == node["ID"];
        let is_out_of_reach = |task: &Value| self.down.is_some_and(|down| is_on(task, &nodes[down]));
        let reachable = items(&tasks).filter(|task| !is_out_of_reach(task));
        let running: Vec<_> = reachable
            .filter(|task| task["Status"]["State"] == "running")
            .collect();
        for task in &running {
            let service = items(services).find(|service| service["ID"] == task["ServiceID"]);
            let is_wanted = task["DesiredState"] == "running"
                && !nodes
                    .iter()
                    .any(|node| is_on(task, node) && node["Spec"]["Availability"] == "drain")
                && service.is_some_and(|service| {
                    let environment = |spec: &Value| spec["ContainerSpec"]["Env"].clone();
                    service["Spec"]["Mode"]["Replicated"]["Replicas"] != 0
                        && (environment(&service["Spec"]["TaskTemplate"]) == environment(&task["Spec"])
                            || text(&service["UpdateStatus"]["State"]).ends_with("paused"))
                });
            if !is_wanted || !writers.contains(text(&task["ID"])) {
                return Err(format!(
                    "task {} runs, but should stop or does not write: {}",
                    task["ID"], task["Status"]
                ));
            }
        }
        let mut waits = Vec::new();
        for service in items(services) {
            let name = text(&service["Spec"]["Name"]);
            let explanation = self.get(&format!("/services/{name}/explain"))?;
            if let Some(status) = items(&explanation["Moves"])
                .find(|status| !["done", "failed"].contains(&text(&status["Phase"])))
            {
                return Err(format!("{name} moves: {status}"));
            }
            if service["Spec"]["Mode"]["Replicated"]["Replicas"] == 0
                || running.iter().any(|task| task["ServiceID"] == service["ID"])
            {
                continue;
            }
            // A task outlives its daemon, and is not replaced for a minute.
            if items(&tasks).any(|task| {
                task["ServiceID"] == service["ID"]
                    && is_out_of_reach(task)
                    && writers.contains(text(&task["ID"]))
            }) {
                continue;
            }
            let replica = &explanation["Waiting"][0];
            let reason = text(&replica["Reason"]);
            let is_cause = |(index, node): (usize, &Value)| {
                (self.down == Some(index) || node["Spec"]["Availability"] == "drain")
                    && reason.contains(text(&node["Description"]["Hostname"]))
            };
            let is_lasting = |waited| waited > WAIT_MIN || nodes.iter().enumerate().any(is_cause);
            if replica["State"] != "pending" || reason.is_empty() || !waited.is_some_and(is_lasting) {
                return Err(format!(
                    "{name} does not run: {} {}",
                    explanation["Waiting"], explanation["Failed"]
                ));
            }
            waits.push(format!("{name} waits: {reason}"));
        }
        Ok(waits)
    }
}
