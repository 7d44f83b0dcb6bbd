//! What secrets and configs have in common.

use shoal_raft_objects::{Annotations, Config, Secret, TaskSpec};
use shoal_raft_store::{Row, State, Table};

pub trait Versioned: Row {
    /// `secret` or `config`.
    const WORD: &'static str;

    fn table(state: &State) -> &Table<Self>;
    fn annotations(&self) -> &Annotations;
    fn annotations_mut(&mut self) -> &mut Annotations;
    /// Whether tasks get the same file from both.
    fn same_content(&self, other: &Self) -> bool;
    /// Id and name of each object of this kind that the spec refers to.
    fn references(spec: &TaskSpec) -> impl Iterator<Item = (&str, &str)>;
    fn referenced_ids_mut(spec: &mut TaskSpec) -> impl Iterator<Item = &mut String>;
}

macro_rules! versioned {
    ($kind:ident, $word:literal, $plural:ident, $id:ident, $name:ident, content: $($content:ident),+) => {
        impl Versioned for $kind {
            const WORD: &'static str = $word;

            fn table(state: &State) -> &Table<Self> {
                state.$plural()
            }
            fn annotations(&self) -> &Annotations {
                &self.spec.annotations
            }
            fn annotations_mut(&mut self) -> &mut Annotations {
                &mut self.spec.annotations
            }
            fn same_content(&self, other: &Self) -> bool {
                $(self.spec.$content == other.spec.$content)&&+
            }
            fn references(spec: &TaskSpec) -> impl Iterator<Item = (&str, &str)> {
                let all = spec.container_spec.iter().flat_map(|c| c.$plural.iter());
                all.map(|reference| (reference.$id.as_str(), reference.$name.as_str()))
            }
            fn referenced_ids_mut(spec: &mut TaskSpec) -> impl Iterator<Item = &mut String> {
                let all = spec
                    .container_spec
                    .iter_mut()
                    .flat_map(|c| c.$plural.iter_mut());
                all.map(|reference| &mut reference.$id)
            }
        }
    };
}

versioned!(Secret, "secret", secrets, secret_id, secret_name, content: data, templating, driver);
versioned!(Config, "config", configs, config_id, config_name, content: data, templating);
