//! Which commands may run on a server other than the one that the user chose.

use clap::ArgMatches;

const CLUSTER_NOUNS: &str = "backup config data ingress node notify secret service stack trust user";
const READING_VERBS: &str = "audit df diff doctor events history info inspect logs ls port ports search stats status top version where whoami";
const SHORT_ID_LENGTH: usize = 12;
const TASK_ID_LENGTH: usize = 25;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// It acts on the cluster, only shows something, or destroys nothing.
    AnyManager,
    /// It changes or copies what one node has, where the same name may mean other data. A new command starts here.
    Home,
}

impl Scope {
    pub fn of(path: &[&str], matches: &ArgMatches) -> Scope {
        let values = |id| matches.try_get_raw(id).ok().flatten().into_iter().flatten();
        let names: Vec<&str> = values("name")
            .take(1)
            .chain(values("names"))
            .filter_map(|name| name.to_str())
            .collect();
        let has = |words: &str, word: Option<&&str>| words.split(' ').any(|one| Some(&one) == word);
        let is_safe = match path {
            _ if has(READING_VERBS, path.last()) => true,
            ["backup", "recover"] => false,
            ["container", "exec"] if names.first().is_some_and(|name| is_replica(name)) => true,
            ["node", _] => !names.contains(&"self"),
            [
                "container",
                "attach" | "exec" | "kill" | "restart" | "rm" | "stop" | "wait",
            ] => !names.is_empty() && names.iter().all(|name| is_unique(name)),
            ["login" | "logout" | "ui"]
            | ["image", "build" | "pull"]
            | ["network", "create" | "update"]
            | [
                "swarm",
                "backup" | "ca" | "join-token" | "unlock-key" | "update" | "upgrade",
            ]
            | ["volume", "release" | "use"] => true,
            _ => has(CLUSTER_NOUNS, path.first()),
        };
        if is_safe { Scope::AnyManager } else { Scope::Home }
    }
}

/// As in `shop_db.1`.
fn is_replica(name: &str) -> bool {
    name.rsplit_once('.')
        .is_some_and(|(_, slot)| slot.parse::<u64>().is_ok())
}

/// An id, or the name of a task's container, means the same container on every node.
fn is_unique(name: &str) -> bool {
    let is_id = name.len() >= SHORT_ID_LENGTH && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id
        || name
            .rsplit_once('.')
            .is_some_and(|(_, task)| task.len() == TASK_ID_LENGTH)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Arg, Command};

    #[test]
    fn a_nodes_own_data_is_changed_only_at_home() {
        for (path, name, scope) in [
            ("volume rm", "data", Scope::Home),
            ("volume backup", "data", Scope::Home),
            ("system prune", "x", Scope::Home),
            ("container run", "0123456789ab", Scope::Home),
            ("container exec", "db", Scope::Home),
            ("swarm leave", "x", Scope::Home),
            ("node drain", "self", Scope::Home),
            ("new command", "x", Scope::Home),
            ("container exec", "0123456789ab", Scope::AnyManager),
            (
                "container exec",
                "db.1.abcdefghijklmnopqrstuvwxy",
                Scope::AnyManager,
            ),
            ("container exec", "shop_db.1", Scope::AnyManager),
            ("node rm", "node1", Scope::AnyManager),
            ("service promote", "db", Scope::AnyManager),
            ("volume ls", "x", Scope::AnyManager),
        ] {
            let matches = Command::new("x")
                .arg(Arg::new("name"))
                .get_matches_from(["x", name]);
            assert_eq!(
                Scope::of(&Vec::from_iter(path.split(' ')), &matches),
                scope,
                "{path} {name}"
            );
        }
    }
}
