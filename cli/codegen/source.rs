//! Reads the public structs and type aliases of `api/types`, relying on rustfmt's layout.

use std::collections::BTreeMap;
use std::path::Path;

/// The modules that define the objects of Docker's API.
const MODULES: &[&str] = &[
    "container",
    "event",
    "image",
    "mount",
    "network",
    "plugin",
    "swarm",
    "system",
    "volume",
];

/// By top-level module and name.
pub type Definitions = BTreeMap<(&'static str, String), Definition>;

pub enum Definition {
    Alias(String),
    Struct(Vec<Field>),
}

pub struct Field {
    /// The name in JSON. None if the field is flattened.
    pub key: Option<String>,
    pub rust_type: String,
}

pub fn read(sources: &Path) -> std::io::Result<Definitions> {
    let mut all = Definitions::new();
    for module in MODULES {
        let folder = sources.join(module);
        let mut files = vec![folder.with_extension("rs")];
        if folder.is_dir() {
            for entry in folder.read_dir()? {
                files.push(entry?.path());
            }
        }
        for file in files
            .iter()
            .filter(|file| file.is_file() && file.extension() == Some("rs".as_ref()))
        {
            parse(module, &std::fs::read_to_string(file)?, &mut all);
        }
    }
    Ok(all)
}

fn parse(module: &'static str, source: &str, all: &mut Definitions) {
    let mut lines = source.lines().filter(|line| !line.trim_start().starts_with("//"));
    let mut attributes = String::new();
    while let Some(line) = lines.next() {
        if let Some((name, target)) = line
            .strip_prefix("pub type ")
            .and_then(|rest| rest.split_once(" = "))
        {
            all.insert(
                (module, name.into()),
                Definition::Alias(target.trim_end_matches(';').into()),
            );
        } else if let Some(name) = line
            .strip_prefix("pub struct ")
            .and_then(|rest| rest.strip_suffix(" {"))
        {
            let body = lines.by_ref().take_while(|line| *line != "}");
            let fields = parse_fields(body, attribute(&attributes, "rename_all"));
            all.insert((module, name.into()), Definition::Struct(fields));
        } else if !line.is_empty() {
            attributes += line;
            continue;
        }
        attributes.clear();
    }
}

fn parse_fields<'a>(lines: impl Iterator<Item = &'a str>, case: Option<&str>) -> Vec<Field> {
    let (mut fields, mut attributes) = (Vec::new(), String::new());
    for line in lines {
        let Some((name, rust_type)) = line.trim().trim_start_matches("pub ").split_once(": ") else {
            attributes += line;
            continue;
        };
        let key = match (attribute(&attributes, "rename"), case) {
            (Some(key), _) => key.to_owned(),
            (None, Some("PascalCase")) => pascal_case(name),
            (None, Some("camelCase")) => format!("{}{}", &name[..1], &pascal_case(name)[1..]),
            (None, _) => name.to_owned(),
        };
        fields.push(Field {
            key: (!attributes.contains("flatten")).then_some(key),
            rust_type: rust_type.trim_end_matches(',').into(),
        });
        attributes.clear();
    }
    fields
}

fn attribute<'a>(attributes: &'a str, name: &str) -> Option<&'a str> {
    attributes
        .split_once(&format!("{name} = \""))?
        .1
        .split('"')
        .next()
}

pub fn pascal_case(name: &str) -> String {
    let words = name.split('_').filter_map(|word| word.split_at_checked(1));
    words.map(|(first, rest)| first.to_uppercase() + rest).collect()
}
