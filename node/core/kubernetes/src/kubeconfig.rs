//! Adds the cluster to a kubeconfig and removes it again. All other entries stay as they are.

use crate::{NAME, Result, yaml};
use serde_json::{Value, json};

const LISTS: [&str; 3] = ["clusters", "contexts", "users"];
const CURRENT: &str = "current-context";

#[derive(Debug, Clone, PartialEq)]
pub struct Kubeconfig(Value);

impl Kubeconfig {
    pub fn parse(text: &str) -> Result<Kubeconfig> {
        let mut documents = yaml::parse(text)?;
        let config = documents
            .pop()
            .unwrap_or_else(|| json!({"apiVersion": "v1", "kind": "Config"}));
        let has_lists = LISTS
            .iter()
            .all(|list| config[list].is_array() || config[list].is_null());
        if !(documents.is_empty() && config.is_object() && has_lists) {
            return Err("it is not a kubeconfig".into());
        }
        Ok(Kubeconfig(config))
    }

    pub fn render(&self) -> String {
        yaml::render(&self.0)
    }

    pub fn current_context(&self) -> &str {
        self.0[CURRENT].as_str().unwrap_or_default()
    }

    pub fn is_empty(&self) -> bool {
        LISTS.iter().all(|list| self.0[list][0].is_null())
    }

    pub fn has_cluster(&self, server: &str) -> bool {
        self.entry("clusters", NAME)
            .is_some_and(|entry| entry["cluster"]["server"] == server)
    }

    /// Whether our name is in use for something other than the cluster at `server`.
    pub fn conflicts_with(&self, server: &str) -> bool {
        !self.has_cluster(server) && LISTS.iter().any(|list| self.entry(list, NAME).is_some())
    }

    /// Copies the cluster and the user of kubeadm's `admin.conf`, and selects the context. It keeps its namespace.
    pub fn add(&mut self, admin: &Kubeconfig) {
        let context = self.entry("contexts", NAME).cloned();
        let entries = [
            json!({"cluster": admin.0["clusters"][0]["cluster"], "name": NAME}),
            context.unwrap_or_else(|| json!({"context": {"cluster": NAME, "user": NAME}, "name": NAME})),
            json!({"name": NAME, "user": admin.0["users"][0]["user"]}),
        ];
        for (list, entry) in LISTS.into_iter().zip(entries) {
            self.replace(list, Some(entry));
        }
        self.0[CURRENT] = NAME.into();
    }

    /// Selects `previous` again, unless the user has selected another context or deleted that one.
    pub fn remove(&mut self, previous: &str) {
        for list in LISTS {
            self.replace(list, None);
        }
        if self.current_context() == NAME {
            self.0[CURRENT] = self.entry("contexts", previous).map_or("", |_| previous).into();
        }
    }

    fn entry(&self, list: &str, name: &str) -> Option<&Value> {
        self.0[list]
            .as_array()?
            .iter()
            .find(|entry| entry["name"] == name)
    }

    fn replace(&mut self, list: &str, ours: Option<Value>) {
        let others = self.0[list]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|entry| entry["name"] != NAME);
        self.0[list] = others.cloned().chain(ours).collect();
    }
}
