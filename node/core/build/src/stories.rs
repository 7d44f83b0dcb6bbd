//! Stories: a Dockerfile in, its graph and configuration out. Files in `stories/` hold blocks between lines of `====`:
//! first `# what it shows` and `! options`, then the Dockerfile, then behind `----` what comes of it.
//!
//! `SHOAL_STORIES=write` writes down what comes of it now instead.

use crate::*;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;

#[test]
fn dockerfiles_give_what_their_stories_tell() {
    let directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("stories");
    let write = std::env::var_os("SHOAL_STORIES").is_some();
    let mut count = 0;
    for entry in std::fs::read_dir(&directory).expect("stories") {
        let path = entry.expect("an entry").path();
        let text = std::fs::read_to_string(&path).expect("a story");
        let told: Vec<String> = text.split("\n====\n").map(play).collect();
        count += told.len();
        let told = told.join("\n====\n") + "\n";
        if write {
            std::fs::write(&path, told).expect("written");
        } else {
            let (want, have) = (text.lines(), told.lines());
            for (number, (want, have)) in want.zip(have).enumerate() {
                assert_eq!(have, want, "{}:{}", path.display(), number + 1);
            }
            assert_eq!(text.lines().count(), told.lines().count(), "{}", path.display());
        }
    }
    assert!(count > 60, "{count} stories");
}

fn play(block: &str) -> String {
    let given = block
        .split("\n----")
        .next()
        .unwrap_or_default()
        .trim_end_matches('\n');
    let heads = given
        .lines()
        .take_while(|line| line.starts_with("# ") && !line.contains('=') || line.starts_with("! "));
    let count = heads.count();
    let dockerfile: String = given
        .lines()
        .skip(count)
        .map(|line| format!("{line}\n"))
        .collect();
    let mut options = Options {
        build_platform: Platform::new("linux", "amd64", ""),
        ..Options::default()
    };
    let mut images = known_images();
    for line in given
        .lines()
        .take(count)
        .filter_map(|line| line.strip_prefix("! "))
    {
        option(line, &mut options, &mut images);
    }
    let out = match build(dockerfile.as_bytes(), &options, &images) {
        Ok(graph) => shown(&graph),
        Err(error) => {
            let lines: Vec<String> = error
                .lines
                .iter()
                .map(|lines| format!("{}-{}", lines.first, lines.last))
                .collect();
            format!("error at {}: {error}\n", lines.join(" "))
        }
    };
    format!("{given}\n----\n{}", out.trim_end())
}

pub fn build(dockerfile: &[u8], options: &Options, known: &BTreeMap<String, Value>) -> Result<Graph, Error> {
    let stages = stages(&Dockerfile::parse("Dockerfile", dockerfile, options)?, options)?;
    let mut images = BTreeMap::new();
    loop {
        match graph(&stages, &images)? {
            GraphOutcome::Graph(graph) => return Ok(graph),
            GraphOutcome::Needs(more) => {
                for (name, lines) in more {
                    let Some(file) = known.get(&name.name) else {
                        return Err(
                            Error::new(format!("{} for {} is not there", name.name, name.platform)).at(lines),
                        );
                    };
                    let image = BaseImage {
                        shown: name.name.clone(),
                        digest: format!("digest of {}", name.name),
                        file: ConfigFile::parse(file.to_string().as_bytes()).expect("a configuration"),
                    };
                    images.insert(name, image);
                }
            }
        }
    }
}

pub fn known_images() -> BTreeMap<String, Value> {
    let image = |config: Value| {
        json!({
            "os": "linux", "architecture": "amd64", "created": "2020-01-01T00:00:00Z", "config": config,
            "rootfs": {"type": "layers", "diff_ids": [Digest::of(b"base")]},
            "history": [{"created": "2020-01-01T00:00:00Z", "created_by": "base"}],
        })
    };
    let base = json!({"Env": ["PATH=/bin"], "Cmd": ["sh"], "WorkingDir": ""});
    let triggers =
        json!({"Env": ["PATH=/bin"], "OnBuild": ["COPY a.txt /onb", "RUN --mount=from=other,target=/o ls"]});
    let rich = json!({
        "Env": ["PATH=/bin", "FROM=base"], "Cmd": ["sh"], "Entrypoint": ["/init"], "User": "app", "WorkingDir": "/srv",
        "Labels": {"a": "base"}, "Shell": ["/bin/bash", "-c"], "Volumes": {"/data": {}},
    });
    let images = [
        ("base", base.clone()),
        ("other", base),
        ("triggers", triggers),
        ("rich", rich),
    ];
    images
        .into_iter()
        .map(|(name, config)| (name.to_owned(), image(config)))
        .collect()
}

fn option(line: &str, options: &mut Options, images: &mut BTreeMap<String, Value>) {
    let (name, value) = line.split_once(' ').unwrap_or((line, ""));
    let (key, rest) = value.split_once('=').unwrap_or((value, ""));
    let (key, rest) = (key.to_owned(), rest.to_owned());
    match name {
        "target" => options.target = value.into(),
        "arg" => drop(options.args.insert(key, rest)),
        "label" => drop(options.labels.insert(key, rest)),
        "platform" => {
            let platforms = value
                .split(',')
                .map(|p| Platform::parse_on(p, &options.build_platform).expect("a platform"));
            options.platforms = platforms.collect();
        }
        "context" => {
            let context = if rest == "files" {
                Context::Files
            } else {
                Context::Image(rest)
            };
            options.contexts.insert(key, context);
        }
        "no-cache" => {
            options.no_cache = match value {
                "" => NoCache::All,
                names => NoCache::Stages(names.split(',').map(String::from).collect()),
            }
        }
        "ignore" => options.ignore = Some(Patterns::new(&[value.to_owned()]).expect("patterns")),
        "add-host" => options.sandbox.hosts.push((key, rest)),
        "network" => options.sandbox.network = Network::parse(value),
        "image" => {
            let image = images["base"].clone();
            let image = images.entry(key).or_insert(image);
            image["config"] = serde_json::from_str(&rest).expect("a configuration");
        }
        _ => panic!("no option {name}"),
    }
}

fn shown(graph: &Graph) -> String {
    let mut out = String::new();
    for step in &graph.steps {
        let parent = step
            .parent
            .map(|parent| format!(" on {parent}"))
            .unwrap_or_default();
        let cache = if step.no_cache { ", not from the cache" } else { "" };
        let _ = writeln!(out, "{}{parent} {}{cache}", step.id, step.name);
        let from = |input: usize| source(&step.inputs[input]);
        match &step.op {
            Op::Image { .. } => {}
            Op::Workdir(workdir) => drop(writeln!(out, "    mkdir {} {}", workdir.path, workdir.user)),
            Op::Copy(copy) => {
                let inputs: Vec<String> = (0..step.inputs.len()).map(from).collect();
                let slash = if copy.into { "/" } else { "" };
                let _ = writeln!(
                    out,
                    "    copy {} to {}{slash}",
                    inputs.join(", "),
                    copy.destination
                );
                for text in &copy.texts {
                    let _ = writeln!(out, "    text {} {:?}", text.name, text.content);
                }
                for (name, value) in [("owner", &copy.owner), ("exclude", &copy.exclude.join(" "))] {
                    if !value.is_empty() {
                        let _ = writeln!(out, "    {name} {value}");
                    }
                }
                if let Some(mode) = &copy.mode {
                    let _ = writeln!(
                        out,
                        "    modes {:o} {:o}",
                        mode.apply(0o644, false),
                        mode.apply(0o755, true)
                    );
                }
                if copy.link {
                    out += "    link\n";
                }
            }
            Op::Run(run) => {
                let _ = writeln!(out, "    run {:?}", run.args);
                let env: Vec<&String> = run
                    .env
                    .iter()
                    .filter(|entry| !entry.starts_with("PATH="))
                    .collect();
                if !env.is_empty() {
                    let _ = writeln!(out, "    env {env:?} of ARGs {:?}", run.declared);
                }
                if !run.proxies.is_empty() {
                    let _ = writeln!(out, "    proxies {:?}", run.proxies);
                }
                for mount in &run.mounts {
                    let input = match &mount.kind {
                        MountKind::Bind { input, .. }
                        | MountKind::Cache {
                            input: Some(input), ..
                        } => from(*input),
                        _ => String::new(),
                    };
                    let _ = writeln!(out, "    mount {:?} {:?} {input}", mount.target, mount.kind);
                }
                if (&*run.cwd, &*run.user) != ("/", "") {
                    let _ = writeln!(out, "    in {} as {:?}", run.cwd, run.user);
                }
                if run.network != Network::Default || run.insecure {
                    let _ = writeln!(out, "    network {:?}, insecure {}", run.network, run.insecure);
                }
            }
        }
    }
    for result in &graph.results {
        let layers: Vec<Layer> = (0..result.layers.len())
            .map(|n| Layer {
                diff_id: Digest::of(&n.to_le_bytes()),
                created: format!("2026-01-0{}T00:00:00Z", (n + 1) % 9),
            })
            .collect();
        let file = result.finish(&layers);
        let mut config = serde_json::to_value(&file.config).expect("JSON");
        let empty = [json!(null), json!(""), json!(["PATH=/bin"]), json!({})];
        if let Value::Object(members) = &mut config {
            members.retain(|_, value| !empty.contains(value));
        }
        let top = result.top.map_or("nothing".to_owned(), |top| top.to_string());
        let created = file.created.as_deref().unwrap_or("never");
        let _ = writeln!(out, "image of {top} for {}, {created}: {config}", result.platform);
        for entry in file.history.iter().filter(|entry| entry.created_by != "base") {
            let layer = if entry.empty_layer { ' ' } else { '+' };
            let _ = writeln!(out, "  {layer} {}", entry.created_by);
        }
    }
    for warning in &graph.warnings {
        let _ = writeln!(
            out,
            "{} line {}: {}",
            warning.rule, warning.lines.first, warning.message
        );
    }
    if !graph.unused_args.is_empty() {
        let _ = writeln!(out, "unused: {}", graph.unused_args.join(" "));
    }
    out
}

fn source(input: &Input) -> String {
    let from = match &input.from {
        Source::Context => "context".to_owned(),
        Source::Step(id) => format!("step {id}"),
        other => format!("{other:?}"),
    };
    let kept = input
        .kept
        .as_ref()
        .map(|kept| format!(" keeping {kept}"))
        .unwrap_or_default();
    let unpack = if input.unpack { " unpacked" } else { "" };
    format!("{from}:{}{kept}{unpack}", input.path)
}
