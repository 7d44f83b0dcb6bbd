//! `docker commit --change` and `docker import --change`: instructions for an image that is there already.

use crate::config;
use crate::dockerfile::{Kind, Statement, parse_statement};
use crate::environment::Environment;
use crate::error::Error;
use crate::expand::{Style, expand};
use shoal_api_types::image::ImageConfig;
use std::collections::{BTreeMap, BTreeSet};

/// What Docker lets be changed.
const ALLOWED: [&str; 11] = [
    "CMD",
    "ENTRYPOINT",
    "ENV",
    "EXPOSE",
    "HEALTHCHECK",
    "LABEL",
    "ONBUILD",
    "STOPSIGNAL",
    "USER",
    "VOLUME",
    "WORKDIR",
];

/// Applies instructions in their order, one on each line.
pub fn change(image: &mut ImageConfig, changes: &[String]) -> Result<(), Error> {
    let mut own_command = false;
    let lines = changes.iter().flat_map(|change| change.lines()).map(str::trim);
    for line in lines.filter(|line| !line.is_empty()) {
        let word = line.split_whitespace().next().unwrap_or_default();
        if !ALLOWED.contains(&&*word.to_ascii_uppercase()) {
            return Err(Error::new(format!("{word} is not a valid change command")));
        }
        let statement = Statement {
            text: line.to_owned(),
            ..Statement::default()
        };
        let mut kind = parse_statement(statement, '\\')?.kind;
        // Without an argument, CMD is the shell alone and ENTRYPOINT is none.
        match &mut kind {
            Kind::Cmd(command) if command.shell => command.words.retain(|word| !word.is_empty()),
            Kind::Entrypoint(command) if command.shell && command.words == [""] => {
                *command = Default::default()
            }
            _ => {}
        }
        if let Kind::Cmd(command) = &kind
            && !command.shell
            && command.words.is_empty()
        {
            // An empty list changes nothing here.
            own_command = true;
            continue;
        }
        let env = Environment::new(&image.env);
        let mut expand = |text: &str| match expand(text, &env, '\\', Style::Word) {
            Ok(expanded) => Ok(expanded.text),
            Err(why) => Err(Error::new(why)),
        };
        let change = config::apply(&kind, image, &mut own_command, &mut expand)?;
        if !change.env.is_empty() {
            set_variables(image.env.to_mut(), &change.env);
        }
    }
    Ok(())
}

/// Keeps duplicates, as Docker does, but sets all of them: Docker sets only the first, which the last then overrides.
fn set_variables(list: &mut Vec<String>, pairs: &[(String, String)]) {
    let values: BTreeMap<&str, &str> = pairs.iter().map(|(name, value)| (&**name, &**value)).collect();
    let mut present = BTreeSet::new();
    for entry in list.iter_mut() {
        let name = entry.split_once('=').map_or(&**entry, |(name, _)| name);
        if let Some((&name, value)) = values.get_key_value(name) {
            *entry = format!("{name}={value}");
            present.insert(name);
        }
    }
    let added = pairs
        .iter()
        .map(|(name, _)| &**name)
        .filter(|name| present.insert(*name));
    list.extend(added.map(|name| format!("{name}={}", values[name])));
}
