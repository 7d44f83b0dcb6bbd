//! The interfaces that the product defines in tables: the CLI, routes and labels.

use crate::list::List;
use clap::Command;
use regex::Regex;
use shoal_api_types::labels;
use shoal_api_types::swarm::run_options;

pub fn add(list: &mut List) {
    let mut root = shoal_cli::command();
    root.build();
    add_command(list, "shoal", &root);
    let placeholder = Regex::new(r"\{.*?\}").unwrap();
    for rule in shoal_node_core_access::RULES {
        let route = format!(
            "route {} {}",
            placeholder.replace_all(rule.pattern, "{}"),
            rule.method
        );
        list.add(route)
            .extend(rule.query.split_whitespace().map(Into::into));
    }
    for label in labels::ALL {
        list.add(format!("label {}", label.key));
    }
    for option in run_options::ALL {
        list.add(format!("label {}", option.label()));
    }
}

fn add_command(list: &mut List, path: &str, command: &Command) {
    let flags = list.add(path);
    for arg in command.get_arguments() {
        let needs_value = arg.get_num_args().is_some_and(|count| count.min_values() > 0);
        let mark = if needs_value { "=" } else { "" };
        let long = arg
            .get_long()
            .into_iter()
            .chain(arg.get_all_aliases().unwrap_or_default());
        let short = arg
            .get_short()
            .into_iter()
            .chain(arg.get_all_short_aliases().unwrap_or_default());
        flags.extend(long.map(|name| format!("--{name}{mark}")));
        flags.extend(short.map(|letter| format!("-{letter}{mark}")));
    }
    for inner in command.get_subcommands() {
        for name in inner.get_all_aliases().chain([inner.get_name()]) {
            add_command(list, &format!("{path} {name}"), inner);
        }
    }
}
