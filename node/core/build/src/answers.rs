//! Answers of the frontend to questions without a build: `--check`, `--call=outline`, `--call=targets`.

use crate::dockerfile::{Dockerfile, Kind};
use crate::error::{Error, Lines};
use crate::graph::{Graph, GraphOutcome, Stages, find_stages, graph, stages};
use crate::image::BaseImage;
use crate::lint::{Lint, Warning};
use crate::options::Options;
use crate::outline::description;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use shoal_node_core_image::ConfigFile;
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// The members `result.json`, `result.txt` and `result.statuscode` of a result's metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    pub json: String,
    pub text: String,
    /// 1: there are findings.
    pub status: u8,
}

/// The stages that `frontend.lint` looks at: those that the target needs, or all if there is no target.
pub fn stages_to_check(name: &str, bytes: &[u8], options: &Options) -> Result<Stages, Error> {
    match Dockerfile::parse_partly(name, bytes, options) {
        (dockerfile, Ok(())) => find_stages(&dockerfile, options, options.target.is_empty()),
        (before, Err(error)) => Err(Lint::of_syntax(&before, options)?.attach(error)),
    }
}

/// `frontend.lint`, from the graph of [`stages_to_check`]. An error is part of the answer.
pub fn check(name: &str, bytes: &[u8], graph: Result<Graph, Error>) -> Answer {
    let (warnings, error) = match graph {
        Ok(graph) => (graph.warnings, None),
        Err(mut error) => (std::mem::take(&mut error.warnings), Some(error)),
    };
    let source = json!({"filename": name, "language": "Dockerfile", "data": STANDARD.encode(bytes)});
    let mut answer =
        json!({"warnings": warnings.iter().map(warned).collect::<Vec<_>>(), "sources": [source]});
    let mut text = String::new();
    for warning in &warnings {
        let (rule, lines) = (warning.rule, warning.lines.first);
        let _ = writeln!(
            text,
            "WARNING: {rule} - {}\n{} ({name}:{lines})\n",
            warning.url(),
            warning.message
        );
    }
    if let Some(error) = &error {
        answer["buildError"] = json!({"message": error.to_string(), "location": location(&error.lines)});
        let _ = writeln!(text, "ERROR: {error}");
    }
    Answer {
        json: answer.to_string(),
        text,
        status: u8::from(!warnings.is_empty() || error.is_some()),
    }
}

fn warned(warning: &Warning) -> Value {
    json!({
        "ruleName": warning.rule,
        "description": warning.description,
        "url": warning.url(),
        "detail": warning.message,
        "location": location(&[warning.lines]),
    })
}

fn location(lines: &[Lines]) -> Value {
    let range = |lines: &Lines| json!({"start": {"line": lines.first}, "end": {"line": lines.last}});
    json!({"ranges": lines.iter().map(range).collect::<Vec<_>>()})
}

/// The graph, with an empty image in the place of each base image.
pub(crate) fn without_images(stages: Stages) -> Result<Graph, Error> {
    let mut images = BTreeMap::new();
    loop {
        match graph(&stages, &images)? {
            GraphOutcome::Graph(graph) => return Ok(graph),
            GraphOutcome::Needs(more) => images.extend(more.into_keys().map(|name| {
                let image = BaseImage {
                    shown: name.name.clone(),
                    file: ConfigFile {
                        os: name.platform.os.clone(),
                        architecture: name.platform.architecture.clone(),
                        ..ConfigFile::default()
                    },
                    ..BaseImage::default()
                };
                (name, image)
            })),
        }
    }
}

/// `frontend.targets`: the stages.
pub fn targets(dockerfile: &Dockerfile) -> Answer {
    let last = dockerfile.stages.len() - 1;
    let (mut list, mut text) = (Vec::new(), "TARGET\tDESCRIPTION\n".to_owned());
    for (number, stage) in dockerfile.stages.iter().enumerate() {
        let Kind::From {
            image,
            name,
            platform,
            ..
        } = &stage.from.kind
        else {
            continue;
        };
        let described = description(name, &stage.from.comments);
        let mut target = json!({"base": image, "location": location(&[stage.from.lines])});
        for (key, value) in [
            ("name", name),
            ("description", &described),
            ("platform", platform),
        ] {
            if !value.is_empty() {
                target[key] = json!(value);
            }
        }
        if number == last {
            target["default"] = json!(true);
        }
        let shown = if name.is_empty() { "(default)" } else { name };
        if !name.is_empty() || number == last {
            let _ = writeln!(text, "{shown}\t{described}");
        }
        list.push(target);
    }
    let sources = [STANDARD.encode(&dockerfile.source)];
    Answer {
        json: json!({"targets": list, "sources": sources}).to_string(),
        text,
        status: 0,
    }
}

/// `frontend.outline`: what the target takes: arguments, secrets, ssh keys, caches.
pub fn outline(dockerfile: &Dockerfile, options: &Options) -> Result<Answer, Error> {
    // Lint rules do not fail this request.
    let mut options = options.clone();
    options
        .args
        .insert("BUILDKIT_DOCKERFILE_CHECK".into(), "skip=all".into());
    let outline = without_images(stages(dockerfile, &options)?)?.outline;
    let mut args: Vec<_> = outline.args.values().collect();
    args.sort_by_key(|arg| arg.lines);
    let mut text = "BUILD ARG\tVALUE\tDESCRIPTION\n".to_owned();
    for arg in &args {
        let _ = writeln!(text, "{}\t{}\t{}", arg.name, arg.value, arg.description);
    }
    let args: Vec<Value> = args
        .into_iter()
        .map(|arg| {
            let place = location(&[arg.lines]);
            json!({"name": arg.name, "value": arg.value, "description": arg.description, "location": place})
        })
        .collect();
    let named = |list: &BTreeMap<String, (bool, Lines)>| -> Vec<Value> {
        let item = |(name, (required, lines)): (&String, &(bool, Lines))| json!({"name": name, "required": required, "location": location(&[*lines])});
        list.iter().map(item).collect()
    };
    let caches = outline
        .caches
        .iter()
        .map(|(id, lines)| json!({"ID": id, "location": location(&[*lines])}));
    let stage = dockerfile.stages.iter().rfind(|stage| match &stage.from.kind {
        Kind::From { name, .. } => options.target.is_empty() || name.eq_ignore_ascii_case(&options.target),
        _ => false,
    });
    let (name, described) = match stage.map(|stage| (&stage.from.kind, &stage.from.comments)) {
        Some((Kind::From { name, .. }, comments)) => (name.clone(), description(name, comments)),
        _ => Default::default(),
    };
    let answer = json!({
        "name": name,
        "description": described,
        "args": args,
        "secrets": named(&outline.secrets),
        "ssh": named(&outline.ssh),
        "cache": caches.collect::<Vec<_>>(),
        "sources": [STANDARD.encode(&dockerfile.source)],
    });
    Ok(Answer {
        json: answer.to_string(),
        text,
        status: 0,
    })
}

/// `frontend.subrequests.describe`: which of these questions there are.
pub fn describe() -> Answer {
    let known = [
        ("frontend.lint", "Checks a Dockerfile without building it"),
        (
            "frontend.outline",
            "Lists the arguments, secrets and SSH agents that a target uses",
        ),
        ("frontend.targets", "Lists the stages that can be built"),
        ("frontend.subrequests.describe", "Lists these requests"),
    ];
    let list: Vec<Value> = known
        .iter()
        .map(|(name, description)| {
            json!({
                "name": name,
                "version": "1.0.0",
                "type": "rpc",
                "description": description,
                "opts": [{"name": "target", "description": "The stage to describe"}],
                "metadata": [{"name": "result.json"}, {"name": "result.txt"}],
            })
        })
        .collect();
    let text = known.map(|(name, description)| format!("{name}\t{description}\n"));
    Answer {
        json: Value::from(list).to_string(),
        text: text.concat(),
        status: 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_core_image::Platform;

    fn options() -> Options {
        Options {
            build_platform: Platform::new("linux", "amd64", ""),
            ..Options::default()
        }
    }

    /// `Rule:line` for each warning, and the error.
    fn checked(text: &str) -> (Vec<String>, String) {
        let stages = stages_to_check("Dockerfile", text.as_bytes(), &options());
        let answer = check("Dockerfile", text.as_bytes(), stages.and_then(without_images));
        let json: Value = serde_json::from_str(&answer.json).expect("JSON");
        let warnings = json["warnings"]
            .as_array()
            .expect("a list")
            .iter()
            .map(|warning| {
                let line = &warning["location"]["ranges"][0]["start"]["line"];
                format!("{}:{line}", warning["ruleName"].as_str().expect("a name"))
            });
        let error = json["buildError"]["message"].as_str().unwrap_or_default();
        (warnings.collect(), error.to_owned())
    }

    #[test]
    fn a_check_reports_warnings_beside_an_error() {
        for (rest, error) in [
            ("RUNN x", "unknown instruction"),
            ("COPY --from=7 / /", "invalid stage index"),
            ("STOPSIGNAL no", "invalid signal"),
        ] {
            let (warnings, found) = checked(&format!("FROM base as a\nRUN a \\\n\n b\n{rest}\n"));
            assert_eq!(warnings, ["FromAsCasing:1", "NoEmptyContinuation:4"], "{rest}");
            assert!(found.contains(error), "{found}");
        }
    }

    #[test]
    fn an_outline_has_resolved_ids_and_indirect_args() {
        let text = "ARG B=base\nARG I=$B\nARG UNUSED\nFROM scratch\nFROM $I AS last\n\
                    RUN --mount=type=secret,target=/x/token --mount=type=ssh,target=/agent x\n";
        let dockerfile = Dockerfile::parse("Dockerfile", text.as_bytes(), &options()).expect("valid");
        let answer = outline(&dockerfile, &options()).expect("an outline");
        let json: Value = serde_json::from_str(&answer.json).expect("JSON");
        let names = |key: &str| -> Vec<Value> {
            let list = json[key].as_array().expect("a list");
            list.iter().map(|item| item["name"].clone()).collect()
        };
        assert_eq!(json["name"], "last");
        assert_eq!(names("args"), ["B", "I"]);
        assert_eq!(names("secrets"), ["token"]);
        assert_eq!(names("ssh"), ["default"]);
    }
}
