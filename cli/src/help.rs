//! The overview of `shoal --help`, and the examples at the end of each main command's help.

use crate::stand_in::is_docker;
use clap::Command;
use std::fmt::Write;

/// The commands of docs/start/tutorial.md in its order. Each has a summary that fits the longer name.
const FIRST_STEPS: [(&str, &str); 10] = [
    (
        "swarm up",
        "Turn servers into a cluster over ssh, or add a server",
    ),
    ("node ls", "List the servers and their state"),
    ("ingress enable", "Serve HTTPS on every server"),
    ("backup target add", "Choose where backups go"),
    (
        "stack deploy",
        "Build the Compose project in this directory and run it",
    ),
    ("stack logs", "Print its output from all servers"),
    ("status", "Show what is wrong, and what to do about it"),
    ("backup run", "Back up now"),
    ("data ls", "List your data and its backups"),
    ("data restore", "Bring data back from a backup"),
];

/// The commands of the overview, by topic.
const TOPICS: [(&str, &str); 6] = [
    (
        "Common commands",
        "run ps logs exec build pull images service stack status ui",
    ),
    (
        "Cluster",
        "swarm node secret config user whoami notify kubernetes",
    ),
    (
        "Containers",
        "container create start stop restart kill rm pause unpause attach wait rename update cp diff export commit top stats port checkpoint",
    ),
    (
        "Images",
        "image builder push tag rmi history save load import search login logout trust",
    ),
    (
        "Networks and storage",
        "network ports ingress volume data backup plugin",
    ),
    (
        "System",
        "system machine rootless info version context doctor events audit inspect completion help",
    ),
];

/// A command's path, and command lines for it. The words are separated by single spaces, so that a test can parse them.
#[rustfmt::skip]
const EXAMPLES: &[(&str, &[&str])] = &[
    ("container run", &["run --rm -it alpine sh", "run -d --name web -p 8080:80 nginx", "run -d --name node2/cache redis"]),
    ("container create", &["create --name db -v data:/var/lib/redis redis"]),
    ("container start", &["start db"]),
    ("container stop", &["stop -t 30 db"]),
    ("container rm", &["rm -f web"]),
    ("container ls", &["ps -a", "ps --filter node=all"]),
    ("container logs", &["logs -f --tail 100 web", "logs --since 15m node2/cache"]),
    ("container exec", &["exec -it web sh", "exec web.1 env"]),
    ("container cp", &["cp web:/etc/nginx/nginx.conf .", "cp site/. web:/usr/share/nginx/html"]),
    ("container stats", &["stats --no-stream --filter node=all"]),
    ("container update", &["update --cpus 2 --restart unless-stopped web"]),
    ("container commit", &["commit -m configured web web:configured"]),
    ("inspect", &["inspect --format {{.State.Status}} web"]),
    ("image ls", &["images --filter node=all"]),
    ("image pull", &["pull --platform linux/arm64 alpine:3"]),
    ("image push", &["push registry.example/web:1"]),
    ("image tag", &["tag web registry.example/web:1"]),
    ("image rm", &["rmi web:old"]),
    ("image save", &["save -o web.tar web:1"]),
    ("image load", &["load -i web.tar"]),
    ("builder prune", &["builder prune -f --filter until=168h"]),
    ("trust policy set", &["trust policy set --key ci=cosign.pub policy.json"]),
    ("trust verify", &["trust verify registry.example/web:1"]),
    ("trust audit", &["trust audit --policy policy.json --key ci=cosign.pub"]),
    ("ui", &["ui", "-H ssh://admin@node1 ui --port 8000 --no-open", "ui --link"]),
    ("user add", &["user add --role admin -o ann.tar ann", "user add --role deployer --stack shop --expires 90d -o ci.tar ci"]),
    ("user ls", &["user ls --format json"]),
    ("user update", &["user update --allow-build ci", "user update --allow-build=false ci", "user update --domain shop.example.com ci"]),
    ("user rm", &["user rm ci"]),
    ("system status", &["status", "status --stack shop", "status --format json"]),
    ("ingress status", &["ingress status", "ingress status --format json"]),
    ("ingress logs", &["ingress logs --node node2 --tail 20 --follow"]),
    ("notify add", &["notify add team https://hooks.slack.com/services/T0/B0/TOKEN", "notify add --format ntfy phone -"]),
    ("notify test", &["notify test team"]),
    ("machine start", &["machine start", "machine start --cpus 6 --memory 8g", "machine start --from target/package"]),
    ("machine shell", &["machine shell", "machine shell df -h"]),
    ("machine rm", &["machine rm", "machine rm --keep-data"]),
    ("kubernetes up", &["kubernetes up --dry-run", "kubernetes up", "kubernetes up --image-repository registry.example/kubernetes"]),
    ("kubernetes status", &["kubernetes status --format {{.State}}"]),
    ("kubernetes down", &["kubernetes down --keep-images"]),
    ("doctor", &["doctor", "doctor --cluster", "doctor --strict --format json", "doctor --data-root /srv/shoal"]),
    ("context create", &["context create prod --docker host=ssh://root@node1"]),
    ("context import", &["context import prod ann.tar"]),
    ("login", &["login -u ci registry.example"]),
    ("network create", &["network create --subnet 10.8.0.0/24 backend", "network create -d overlay --attachable shared"]),
    ("network update", &["network update shop_default --subnet auto", "network update ingress --encrypt"]),
    ("network connect", &["network connect --alias db backend postgres"]),
    ("plugin install", &["plugin install --alias rclone rclone/docker-volume-rclone:amd64 args=-v"]),
    ("plugin set", &["plugin set rclone config.source=/etc/rclone"]),
    ("volume create", &["volume create --label team=web data"]),
    ("volume where", &["volume where", "volume where shop_data"]),
    ("volume use", &["volume use node2/shop_data", "volume use node2//srv/data"]),
    ("volume release", &["volume release node2/shop_data", "volume release shop_data"]),
    ("volume ls", &["volume ls --filter node=all"]),
    ("system audit", &["audit --since 24h --stack shop", "audit --outcome refused", "audit --user ann --format json"]),
    ("system events", &["events --since 10m --filter type=container", "events --filter type=task --filter service=web"]),
    ("system prune", &["system prune --filter until=24h"]),
    ("swarm init", &["swarm init --advertise-addr eth1"]),
    ("swarm join", &["swarm join --token TOKEN 10.0.0.1:2377"]),
    ("swarm join-token", &["swarm join-token manager", "swarm join-token --ttl 1h --label zone=b worker"]),
    ("swarm update", &["swarm update --managers 3"]),
    ("node update", &["node update --availability drain node2", "node update --label-add disk=ssd node3"]),
    ("service create", &[
        "service create --name web --replicas 6 --publish 8080:80 nginx",
        "service create --name agent --mode global --constraint node.role==worker agent:1",
    ]),
    ("service update", &["service update --image web:2 --update-failure-action rollback web", "service update --force web"]),
    ("service rollback", &["service rollback web"]),
    ("service scale", &["service scale web=9 worker=2"]),
    ("service ps", &["service ps --filter desired-state=running web"]),
    ("service logs", &["service logs -f --tail 20 web"]),
    ("stack deploy", &["stack deploy", "stack deploy -c compose.yaml -c production.yaml --prune shop", "stack deploy --resolve-image always", "stack deploy shop web worker"]),
    ("stack diff", &["stack diff", "stack diff --exit-code -c compose.yaml shop", "stack diff shop db"]),
    ("stack ps", &["stack ps --filter desired-state=running shop"]),
    ("stack logs", &["stack logs -f --tail 20 shop", "stack logs shop web worker"]),
    ("stack history", &["stack history shop", "stack history --diff shop"]),
    ("stack rollback", &["stack rollback shop", "stack rollback --to 7 shop"]),
    ("stack stop", &["stack stop shop"]),
    ("stack start", &["stack start shop"]),
    ("stack restart", &["stack restart shop"]),
    ("service stop", &["service stop web"]),
    ("service start", &["service start web"]),
    ("service restart", &["service restart web"]),
    ("stack rm", &["stack rm shop", "stack rm --volumes preview-17"]),
    ("secret create", &["secret create db-password password.txt"]),
    ("config create", &["config create nginx-conf nginx.conf"]),
];

/// Appends the examples of the command at `path`, if it has any.
pub fn with_examples(command: Command, path: &[&str]) -> Command {
    let is_for_path = |(name, _): &&(&str, &[&str])| name.split(' ').eq(path.iter().copied());
    let Some((_, lines)) = EXAMPLES.iter().find(is_for_path) else {
        return command;
    };
    let lines: Vec<String> = lines.iter().map(|line| format!("  shoal {line}")).collect();
    command.after_help(format!("Examples:\n{}", lines.join("\n")))
}

/// Replaces clap's single list of commands with one list for each topic.
pub fn with_overview(root: Command) -> Command {
    let styles = root.get_styles();
    let (header, literal) = (*styles.get_header(), *styles.get_literal());
    let mut template = String::from("{about}\n\n{usage-heading} {usage}\n");
    if !is_docker() {
        let _ = writeln!(template, "\n{header}Getting started:{header:#}");
        for (path, summary) in FIRST_STEPS {
            let _ = writeln!(template, "  {literal}{path:<19}{literal:#}{summary}");
        }
    }
    for (topic, names) in TOPICS {
        let _ = writeln!(template, "\n{header}{topic}:{header:#}");
        for command in names.split(' ').filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let _ = writeln!(
                template,
                "  {literal}{:<12}{literal:#}{about}",
                command.get_name()
            );
        }
    }
    let _ = write!(
        template,
        "\n{header}Options:{header:#}\n{{options}}\n\n`shoal COMMAND --help` explains a command.\n"
    );
    root.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{app, commands};

    #[test]
    fn the_overview_lists_every_command_once() {
        let mut listed: Vec<&str> = TOPICS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        let root = app::command();
        let visible = root.get_subcommands().filter(|command| !command.is_hide_set());
        let mut all: Vec<&str> = visible.map(Command::get_name).collect();
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all);
    }

    #[test]
    fn the_overview_begins_with_the_commands_of_the_tutorial() {
        let mut typed: Vec<(&str, &str)> = Vec::new();
        for line in include_str!("../../docs/start/tutorial.md").lines() {
            let Some(line) = line.strip_prefix("$ shoal ") else {
                continue;
            };
            let step = FIRST_STEPS.iter().find(|(path, _)| line.starts_with(path));
            if !typed.contains(step.expect(line)) {
                typed.extend(step);
            }
        }
        assert_eq!(typed, FIRST_STEPS);
        let help = app::command().render_help().to_string();
        assert!(
            help.contains("<COMMAND>\n\nGetting started:\n  swarm up "),
            "{help}"
        );
    }

    #[test]
    fn every_example_parses_and_belongs_to_a_command() {
        for (path, lines) in EXAMPLES {
            assert!(
                commands::all().iter().any(|leaf| leaf.path.join(" ") == *path),
                "{path}"
            );
            for line in *lines {
                let words = std::iter::once("shoal").chain(line.split(' '));
                if let Err(error) = app::command().try_get_matches_from(words) {
                    panic!("shoal {line}: {error}");
                }
            }
        }
    }

    /// The section of `docs/reference/cli.md` about one command.
    fn section(leaf: &crate::leaf::Leaf) -> String {
        let name = format!("shoal {}", leaf.path.join(" "));
        let command = (leaf.args)(Command::new(name.clone())).disable_help_flag(true);
        let mut command = with_examples(command, leaf.path);
        if command.is_hide_set() {
            return String::new();
        }
        let usage = command.render_usage().to_string();
        let mut text = format!("\n## {name}\n{}.", leaf.about);
        for path in leaf.also {
            write!(text, " Also `shoal {}`.", path.join(" ")).unwrap();
        }
        writeln!(text, "\n\n    {}", usage.trim_start_matches("Usage: ")).unwrap();
        let mut heading = "\n| option | meaning |\n|---|---|\n";
        for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
            let Some(long) = arg.get_long() else { continue };
            let short = arg.get_short().map(|letter| format!("`-{letter}`, "));
            let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
            let help = help.replace('|', "\\|").replace('<', "\\<");
            let heading = std::mem::take(&mut heading);
            writeln!(
                text,
                "{heading}| {}`--{long}` | {help} |",
                short.unwrap_or_default()
            )
            .unwrap();
        }
        if let Some(notes) = command.get_after_help() {
            writeln!(text, "\n```\n{notes}\n```").unwrap();
        }
        text
    }

    #[test]
    fn the_reference_page_is_current() {
        let mut leaves: Vec<&crate::leaf::Leaf> = commands::all().iter().collect();
        leaves.sort_by_key(|leaf| leaf.path);
        let page: String = std::iter::once(
            "# The `shoal` command\n\nGenerated from `--help` by `UPDATE_DOCS=1 cargo test -p shoal-cli reference`. \
             `shoal --help` has the options that select a daemon.\n"
                .to_owned(),
        )
        .chain(leaves.into_iter().map(section))
        .collect();
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/cli.md");
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(path, &page).unwrap();
        }
        let stored = std::fs::read_to_string(path).unwrap();
        assert!(
            stored == page,
            "docs/reference/cli.md is outdated: run this test with UPDATE_DOCS=1"
        );
    }
}
