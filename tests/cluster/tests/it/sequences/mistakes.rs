//! Deploys that would replace or share the database's data, and the guarantee that none of them takes effect.

use super::Failure;
use super::observe::{items, poll};
use super::operator::{Operator, Outcome};
use super::project::{Role, Tool};
use serde_json::{Value, json};

impl Operator<'_> {
    pub fn rename_volume(&mut self, tool: Tool) -> Outcome {
        // Of a removed stack, the guard knows only the services that ran under their present names.
        if self.has_diverged || (self.project.renames.contains_key(&Role::Db) && !self.is_db_running()?) {
            return Ok(false);
        }
        let (mut file, stack) = (self.project.file(tool), self.project.stack.clone());
        file["volumes"]["own"]["name"] = format!("{stack}_renamed").into();
        self.deploy_file(tool, "--detach", &file, &stack)
    }

    /// The file names its volumes, so both stacks get the same ones.
    pub fn deploy_second_stack(&mut self, tool: Tool) -> Outcome {
        // A strict service without replicas lets another take its volume.
        if !self.is_db_running()? {
            return Ok(false);
        }
        let (mut file, stack) = (self.project.file(tool), format!("staging-{}", self.project.stack));
        let key = self.project.key(Role::Db);
        let mut db = file["services"][&key].take();
        db["deploy"]["labels"] = json!({});
        file["services"] = json!({key: db});
        file["networks"]["default"]["name"] = format!("{stack}_default").into();
        if tool == Tool::Shoal {
            file["name"] = stack.as_str().into();
        }
        self.deploy_file(tool, "--detach", &file, &stack)
    }

    pub fn check_data_owners(&mut self) -> Result<(), Failure> {
        let services = poll("the managers do not respond", |_| self.get("/services"))?;
        let is_mistake = |service: &&Value| {
            self.role_of(service).is_none()
                || service["Spec"]["TaskTemplate"].to_string().contains("_renamed")
        };
        items(&services).find(is_mistake).map_or(Ok(()), |service| {
            Err(Failure {
                kind: "data is replaced or shared without a confirmation",
                detail: service["Spec"]["Name"].to_string(),
            })
        })
    }

    pub fn is_db_running(&self) -> Result<bool, Failure> {
        let services = poll("the managers do not respond", |_| {
            self.get("/services?status=true")
        })?;
        Ok(items(&services).any(|service| {
            service["Spec"]["Name"] == self.project.service(Role::Db)
                && service["ServiceStatus"]["RunningTasks"] == 1
                && service["ServiceStatus"]["DesiredTasks"] == 1
        }))
    }
}
