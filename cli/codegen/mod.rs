//! Generates the types that `--format` templates see (`src/format/template/types.rs`) from the structs of `api/types`.
//!
//! It reads the source, since serde reveals neither the type of an omitted field nor the fields beside a flattened one.

mod go;
mod source;

use source::{Definition, Definitions, Field};
use std::path::Path;

/// The generated constants, each with its module and struct.
const ROOTS: &[(&str, &str, &str)] = &[
    ("CONFIG", "swarm", "Config"),
    ("CONTAINER", "container", "ContainerInspect"),
    ("EVENT", "event", "EventMessage"),
    ("IMAGE", "image", "ImageInspect"),
    ("NETWORK", "network", "Network"),
    ("NODE", "swarm", "Node"),
    ("OCI_PLATFORM", "image", "OciPlatform"),
    ("PLUGIN", "plugin", "Plugin"),
    ("SECRET", "swarm", "Secret"),
    ("SERVER_INFO", "system", "Info"),
    ("SERVER_VERSION", "system", "Version"),
    ("SERVICE", "swarm", "Service"),
    ("TASK", "swarm", "Task"),
    ("VOLUME", "volume", "Volume"),
];

pub fn generate(sources: &Path) -> std::io::Result<String> {
    let all = source::read(sources)?;
    let constant = |(constant, module, name): &(&str, &str, &str)| {
        format!("pub const {constant}: Type = {};\n", expand(&all, module, name))
    };
    Ok(ROOTS.iter().map(constant).collect())
}

/// Translates a Rust type, as written in `module`, into an expression of `Type`.
fn expand(all: &Definitions, module: &str, rust: &str) -> String {
    if let Some((item, _length)) = rust.strip_prefix('[').and_then(|array| array.rsplit_once(';')) {
        return format!("List(&{})", expand(all, module, item));
    }
    if let Some((outer, inner)) = rust.strip_suffix('>').and_then(|generic| generic.split_once('<')) {
        let inner = expand(all, module, inner.trim_start_matches("String, "));
        return match outer.rsplit("::").next().unwrap_or(outer) {
            "Option" => format!("Pointer(&{inner})"),
            "Vec" | "Slice" => format!("List(&{inner})"),
            "Dict" | "BTreeMap" => format!("Map(&Text, &{inner})"),
            "ByPort" => format!("Map(&Port, &{inner})"),
            "Box" | "Arc" => inner,
            _ => "Any".into(),
        };
    }
    match rust {
        "bool" => "Bool".into(),
        "String" | "MountType" => "Text".into(),
        "i16" | "i32" | "i64" | "u8" | "u16" | "u32" | "u64" | "usize" => "Int".into(),
        "f32" | "f64" => "Float".into(),
        "Timestamp" => "Time".into(),
        "Empty" => "Struct(\"Empty\", &[])".into(),
        "Duration" | "FileMode" | "Bytes" | "NamespaceMode" => rust.into(),
        path => expand_named(all, module, path),
    }
}

fn expand_named(all: &Definitions, module: &str, path: &str) -> String {
    let name = path.rsplit("::").next().unwrap_or(path);
    let module = path
        .strip_prefix("crate::")
        .and_then(|path| path.split("::").next())
        .unwrap_or(module);
    let mut found: Vec<_> = all.iter().filter(|((_, defined), _)| defined == name).collect();
    if found.len() > 1 {
        found.retain(|((defined_in, _), _)| *defined_in == module);
        assert!(
            !found.is_empty(),
            "{name} is ambiguous in {module}: write it as crate::MODULE::{name}"
        );
    }
    match found.first() {
        None => "Any".into(),
        Some(((module, _), Definition::Alias(target))) => expand(all, module, target),
        Some(((module, _), Definition::Struct(fields))) => {
            let fields: String = fields
                .iter()
                .map(|field| expand_field(all, module, name, field))
                .collect();
            format!("Struct({name:?}, &[\n{}{fields}])", go::leading_fields(name))
        }
    }
}

fn expand_field(all: &Definitions, module: &str, owner: &str, field: &Field) -> String {
    let Some(key) = &field.key else {
        let name = field
            .rust_type
            .trim_start_matches("Option<")
            .trim_end_matches('>');
        let kind = expand(all, module, name);
        // A flattened map collects unknown fields, which only the JSON has.
        return match kind.starts_with("Struct") {
            true => format!("Field({name:?}, EMBEDDED, {kind}),\n"),
            false => String::new(),
        };
    };
    let kind = expand(
        all,
        module,
        go::field_type(owner, key).unwrap_or(&field.rust_type),
    );
    format!("Field({:?}, {key:?}, {kind}),\n", go::field_name(key))
}
