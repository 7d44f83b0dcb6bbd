//! Builds the JSON of an API type with every field set. It reads the source of `api/types`, so that no new field is missed.

use serde_json::{Map, Value, json};
use std::path::{Path, PathBuf};

pub const TYPES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../api/types");

/// Each file's path below `src`, and its text without comments.
pub struct Source(Vec<(PathBuf, String)>);

impl Source {
    pub fn read() -> Self {
        let root = Path::new(TYPES).join("src");
        let (mut paths, mut files) = (vec![root.clone()], Vec::new());
        while let Some(path) = paths.pop() {
            if path.is_dir() {
                paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
                continue;
            }
            let text = std::fs::read_to_string(&path).unwrap();
            let code = text
                .split_inclusive('\n')
                .filter(|line| !line.trim_start().starts_with("//"));
            files.push((path.strip_prefix(&root).unwrap().to_owned(), code.collect()));
        }
        files.sort();
        Self(files)
    }

    /// A value of the type that `file` calls `name`. Each string is `KEY=Struct.field`, after the field that holds it.
    pub fn marked(&self, file: &Path, name: &str, field: &str) -> Value {
        if let Some((outer, inner)) = name.strip_suffix('>').and_then(|name| name.split_once('<')) {
            let inner = self.marked(file, inner.trim_start_matches("String, "), field);
            return match outer.rsplit("::").next().unwrap() {
                "Option" | "Arc" | "Box" => inner,
                "Dict" | "BTreeMap" => json!({"key": inner}),
                _ => json!([inner]),
            };
        }
        if let Some((item, _)) = name.strip_prefix('[').and_then(|name| name.split_once(';')) {
            return json!([self.marked(file, item, field)]);
        }
        let file = if name.contains("swarm::") {
            Path::new("swarm/mod.rs")
        } else {
            file
        };
        let name = name.rsplit("::").next().unwrap();
        match name {
            "Empty" => return json!({}),
            "String" | "Timestamp" | "Value" => return format!("KEY={field}").into(),
            _ if name.starts_with(char::is_lowercase) => return 1.into(),
            _ => {}
        }
        let mut files: Vec<_> = self.0.iter().collect();
        files.sort_by_key(|(path, _)| (path != file, path.parent() != file.parent()));
        for (path, text) in files {
            if let Some((before, rest)) = text.split_once(&format!("pub struct {name} {{")) {
                let attributes = before.rsplit("\n\n").next().unwrap();
                return self.object(path, name, attributes, rest.split("\n}").next().unwrap());
            } else if let Some((_, rest)) = text.split_once(&format!("pub type {name} = ")) {
                return self.marked(path, rest.split(';').next().unwrap(), field);
            } else if text.contains(&format!("pub enum {name} {{")) {
                return self.marked(path, "String", field);
            }
        }
        panic!("api/types has no type {name}, for {field}");
    }

    fn object(&self, file: &Path, name: &str, attributes: &str, mut body: &str) -> Value {
        let mut object = Map::new();
        while let Some((options, rest)) = body.split_once("pub ") {
            let (line, rest) = rest.split_once('\n').unwrap_or((rest, ""));
            let (field, kind) = line.trim_end_matches(',').split_once(": ").unwrap();
            let pascal: String = field
                .split_terminator('_')
                .map(|word| word[..1].to_uppercase() + &word[1..])
                .collect();
            let key = match options.split_once("rename = \"") {
                Some((_, key)) => key.split('"').next().unwrap().to_owned(),
                None if attributes.contains("PascalCase") => pascal,
                None if attributes.contains("camelCase") => [&field[..1], &pascal[1..]].concat(),
                None => field.to_owned(),
            };
            match self.marked(file, kind, &format!("{name}.{field}")) {
                Value::Object(fields) if options.contains("flatten") => object.extend(fields),
                value => drop(object.insert(key, value)),
            }
            body = rest;
        }
        object.into()
    }
}

/// The JSON pointer and the value of everything in `value` that has no parts.
pub fn leaves<'a>(value: &'a Value, at: &str) -> Vec<(String, &'a Value)> {
    let parts: Vec<(String, &Value)> = match value {
        Value::Array(items) => items
            .iter()
            .enumerate()
            .map(|(index, item)| (index.to_string(), item))
            .collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(key, field)| (key.replace('/', "~1"), field))
            .collect(),
        _ => Vec::new(),
    };
    if parts.is_empty() {
        return vec![(at.to_owned(), value)];
    }
    parts
        .into_iter()
        .flat_map(|(key, part)| leaves(part, &format!("{at}/{key}")))
        .collect()
}
