//! What a target takes from outside: arguments, secrets, ssh keys, caches.

use crate::dockerfile::{Instruction, Kind};
use crate::environment::Environment;
use crate::error::Lines;
use crate::expand::{Style, expand};
use crate::step::MountKind;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub struct Outline {
    pub args: BTreeMap<String, Arg>,
    /// Whether it is required.
    pub secrets: BTreeMap<String, (bool, Lines)>,
    pub ssh: BTreeMap<String, (bool, Lines)>,
    pub caches: BTreeMap<String, Lines>,
    /// The ARGs before the first FROM that are not listed yet, each with the variables in its default.
    unused: BTreeMap<String, (Arg, BTreeSet<String>)>,
}

#[derive(Clone, Debug, Default)]
pub struct Arg {
    pub name: String,
    pub value: String,
    pub description: String,
    pub lines: Lines,
}

impl Arg {
    pub fn new(name: &str, value: Option<&str>, instruction: &Instruction) -> Arg {
        Arg {
            name: name.to_owned(),
            value: value.unwrap_or_default().to_owned(),
            description: description(name, &instruction.comments),
            lines: instruction.lines,
        }
    }
}

/// `# NAME what it is for`, above an ARG or a FROM.
pub fn description(name: &str, comments: &[String]) -> String {
    let described = |comment: &String| comment.strip_prefix(name)?.strip_prefix(' ').map(String::from);
    comments.iter().find_map(described).unwrap_or_default()
}

impl Outline {
    /// `values` are those of the ARGs before the first FROM.
    pub fn new(global: &[Arc<Instruction>], values: &Environment) -> Outline {
        let mut outline = Outline::default();
        for instruction in global {
            let Kind::Arg(args) = &instruction.kind else {
                continue;
            };
            for (name, default) in args {
                let (arg, uses) = outline.unused.entry(name.clone()).or_default();
                *arg = Arg::new(name, values.get(name), instruction);
                // Without variables, every name in the text is reported as unknown.
                let default = default.as_deref().unwrap_or_default();
                let word = expand(default, &Environment::default(), '\\', Style::Shown);
                uses.extend(word.unwrap_or_default().unknown);
            }
        }
        outline
    }

    pub fn arg(&mut self, arg: Arg) {
        self.args.insert(arg.name.clone(), arg);
    }

    /// Lists an ARG from before the first FROM, and those that its default uses. Predefined ARGs are not listed.
    pub fn global_arg(&mut self, name: &str) {
        let mut open = vec![name.to_owned()];
        while let Some(name) = open.pop() {
            if let Some((arg, uses)) = self.unused.remove(&name) {
                self.arg(arg);
                open.extend(uses);
            }
        }
    }

    pub fn mount(&mut self, mount: &MountKind, lines: Lines) {
        match mount {
            MountKind::Secret { id, required, .. } => {
                self.secrets.entry(id.clone()).or_insert((*required, lines));
            }
            MountKind::Ssh { id, required, .. } => {
                self.ssh.entry(id.clone()).or_insert((*required, lines));
            }
            MountKind::Cache { id, .. } => {
                self.caches.entry(id.clone()).or_insert(lines);
            }
            _ => {}
        }
    }
}
