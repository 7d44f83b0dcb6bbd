//! Answers of the frontend to questions without a build: `--check`, `--call=outline`, `--call=targets`.

use crate::dockerfile::{Dockerfile, Kind};
use crate::error::{Error, Lines};
use crate::graph::{Graph, GraphOutcome, Stages, graph, stages};
use crate::image::{BaseImage, ImageName};
use crate::lint::Warning;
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

/// `frontend.lint`. A fault of the Dockerfile is part of the answer. Images that are not known are not asked for.
pub fn check(name: &str, bytes: &[u8], options: &Options, images: &BTreeMap<ImageName, BaseImage>) -> Answer {
    let mut options = options.clone();
    // Findings are the answer here, and no reason to fail.
    let found = Dockerfile::parse(name, bytes).and_then(|mut dockerfile| {
        let check = options
            .args
            .remove("BUILDKIT_DOCKERFILE_CHECK")
            .or(dockerfile.directives.check.take());
        dockerfile.directives.check = check.map(|check| format!("{check};error=false"));
        Ok(whole(stages(&dockerfile, &options)?.with_all(), images)?.warnings)
    });
    let (warnings, error) = match found {
        Ok(warnings) => (warnings, None),
        Err(error) => (Vec::new(), Some(error)),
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

/// The graph, with an empty image in the place of each that is not known.
fn whole(stages: Stages, images: &BTreeMap<ImageName, BaseImage>) -> Result<Graph, Error> {
    let mut images = images.clone();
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
    let outline = whole(stages(dockerfile, options)?, &BTreeMap::new())?.outline;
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
    let last = dockerfile.stages.len() - 1;
    let target = if options.target.is_empty() {
        last
    } else {
        usize::MAX
    };
    let stage = dockerfile
        .stages
        .iter()
        .enumerate()
        .find(|(number, stage)| match &stage.from.kind {
            Kind::From { name, .. } => *number == target || name.eq_ignore_ascii_case(&options.target),
            _ => false,
        });
    let (name, described) = match stage.map(|(_, stage)| (&stage.from.kind, &stage.from.comments)) {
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
        ("frontend.outline", "Lists what a target takes from outside"),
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
                "opts": [{"name": "target", "description": "The stage to look at"}],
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
