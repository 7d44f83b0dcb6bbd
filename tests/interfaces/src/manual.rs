//! Checks the commands, labels and `x-shoal` settings in README.md and docs/ against the product's parsers and tables.

use clap::error::{ContextKind, ErrorKind};
use regex::Regex;
use shoal_api_types::labels::{self, Label};
use shoal_api_types::swarm::run_options;
use shoal_node_core_compose::{Document, File, Sources, translate};
use std::path::{Path, PathBuf};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
/// `shoal.` with one of these is the name of a file.
const EXTENSIONS: [&str; 6] = ["conf", "conflist", "exe", "fish", "rb", "spec"];

#[test]
fn every_command_in_the_manual_parses() {
    let mut parser = shoal_cli::command();
    check_manual(commands, 500, |line| command_fault(&mut parser, line));
}

#[test]
fn every_label_in_the_manual_exists() {
    check_manual(label_keys, 100, label_fault);
}

#[test]
fn every_x_shoal_setting_in_the_manual_is_accepted() {
    check_manual(settings, 5, setting_fault);
}

#[test]
fn mistakes_are_found() {
    let page = "Run `shoal stak ls` or `shoal stack\nls --all`, but `shoal node drain [--move-volumes] NODE` and `shoal COMMAND`.\n\n    \
        $ A=1 shoal -c a stack deploy \\\n      --prun && shoal ps  # --no\n\n\
        `shoal.http.hots`, `x-shoal.htp`, `shoal.run.*`, `shoal.http.routes.NAME.port`, `x-shoal: {backup: {kep: 7}}`\n\
        ```yaml\n  x-shoal:\n    http:\n      hots: a\n  x-shoal:\n    http: {host: a}\n```";
    let mut parser = shoal_cli::command();
    assert_eq!(
        faults(commands(page), |line| command_fault(&mut parser, line)).len(),
        3
    );
    assert_eq!(faults(label_keys(page), label_fault).len(), 2);
    assert_eq!(faults(settings(page), setting_fault).len(), 2);
}

/// `at_least` fails the test if `find` no longer understands the pages.
fn check_manual(
    find: fn(&str) -> Vec<String>,
    at_least: usize,
    mut fault: impl FnMut(&str) -> Option<String>,
) {
    let (mut count, mut report) = (0, String::new());
    for page in ["README.md", "docs"]
        .into_iter()
        .flat_map(|path| pages(path.into()))
    {
        let found = find(&std::fs::read_to_string(Path::new(ROOT).join(&page)).unwrap());
        count += found.len();
        for fault in faults(found, &mut fault) {
            report += &format!("{}: {fault}\n", page.display());
        }
    }
    println!("checked {count}");
    assert!(report.is_empty(), "\n{report}");
    assert!(count >= at_least, "found only {count}");
}

fn faults(found: Vec<String>, mut fault: impl FnMut(&str) -> Option<String>) -> Vec<String> {
    let describe = |text: String| Some(format!("`{text}`: {}", fault(&text)?));
    found.into_iter().filter_map(describe).collect()
}

fn pages(path: PathBuf) -> Vec<PathBuf> {
    match std::fs::read_dir(Path::new(ROOT).join(&path)) {
        Ok(entries) => entries
            .flat_map(|entry| pages(path.join(entry.unwrap().file_name())))
            .collect(),
        Err(_) => Vec::from_iter(path.extension().is_some_and(|end| end == "md").then_some(path)),
    }
}

/// Returns the code spans, and the lines of code blocks.
fn code(page: &str) -> Vec<String> {
    let (mut code, mut prose, mut is_fenced) = (Vec::new(), String::new(), false);
    for line in page.replace("\\\n", " ").lines() {
        if line.trim_start().starts_with("```") {
            is_fenced = !is_fenced;
        } else if is_fenced || (line.starts_with("    ") && !line.contains('`')) {
            code.push(line.trim().to_owned());
        } else {
            prose += &format!("{line}\n");
        }
    }
    let spans = prose
        .split("\n\n")
        .flat_map(|paragraph| paragraph.split('`').skip(1).step_by(2));
    code.extend(spans.map(|span| span.replace('\n', " ").replace("\\|", "|")));
    code
}

/// Returns each command from `shoal` up to a shell operator or a comment.
fn commands(page: &str) -> Vec<String> {
    let before = r"(?:^|\$ |\$\(|[|&;] |run: |^- |sudo |ssh \S+ )(?:\w+=\S* )*";
    let command = Regex::new(&format!(
        r#"{before}(shoal(?: +(?:'[^']*'|"[^"]*"|\$\([^)]*\)|[^\s'"|&;#<>()])+)+)"#
    ));
    let (command, mut found) = (command.unwrap(), Vec::new());
    // The others are generated usage lines.
    for line in code(page).iter().filter(|line| !line.contains("[OPTIONS]")) {
        found.extend(command.captures_iter(line).map(|found| found[1].to_owned()));
    }
    found
}

/// The manual may leave out arguments, mark optional ones with brackets, and use placeholders in capitals.
fn command_fault(parser: &mut clap::Command, line: &str) -> Option<String> {
    static WORD: std::sync::LazyLock<Regex> =
        std::sync::LazyLock::new(|| Regex::new(r#"(?:'[^']*'|"[^"]*"|\$\([^)]*\)|\S)+"#).unwrap());
    let words = WORD.find_iter(line);
    let words = words.map(|word| word.as_str().trim_matches(['[', ']', '"', '\'']));
    let error = parser.try_get_matches_from_mut(words).err()?;
    let is_literal = |kind| {
        let text = error.get(kind).map(ToString::to_string).unwrap_or_default();
        text.contains(char::is_lowercase)
    };
    let is_fault = match error.kind() {
        ErrorKind::InvalidSubcommand => is_literal(ContextKind::InvalidSubcommand),
        ErrorKind::InvalidValue | ErrorKind::ValueValidation => is_literal(ContextKind::InvalidValue),
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg)?.to_string() != "...",
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelp
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
        | ErrorKind::DisplayVersion => false,
        _ => true,
    };
    is_fault.then(|| error.to_string().lines().next().unwrap_or_default().to_owned())
}

/// A path such as `x-shoal.http` counts as the label that it stands for.
fn label_keys(page: &str) -> Vec<String> {
    let key = Regex::new(r"(?:^|[^\w./-])(?:x-)?(shoal\.[\w.*-]*[\w*])").unwrap();
    key.captures_iter(page).map(|found| found[1].to_owned()).collect()
}

/// The manual may name a family of labels by its prefix, also with `*` or a placeholder after it.
fn label_fault(key: &str) -> Option<String> {
    let parts = key
        .split('.')
        .take_while(|part| part.contains(char::is_lowercase));
    let prefix = String::from_iter(parts.map(|part| format!("{part}.")));
    let defined = labels::ALL.iter().map(|label| label.key.to_owned());
    let mut defined = defined
        .chain(run_options::ALL.iter().map(|option| option.label()))
        .chain([labels::IPAM_CAPACITY, labels::STACK_OWN_ROUTES].map(Into::into));
    let exists = Label::named(key).is_some()
        || defined.any(|label| format!("{label}.").starts_with(&prefix))
        || EXTENSIONS.contains(&&key["shoal.".len()..]);
    (!exists).then(|| "no such label".into())
}

/// Returns each `x-shoal:` with its value, as YAML.
fn settings(page: &str) -> Vec<String> {
    let mut found = code(page);
    found.retain(|code| code.starts_with("x-shoal: {"));
    let indent = |line: &str| line.len() - line.trim_start().len();
    let mut lines = page.lines();
    while let Some(first) = lines.find(|line| line.split('#').next().unwrap().trim() == "x-shoal:") {
        let block = lines.clone().take_while(|line| indent(line) > indent(first));
        found.push(block.fold("x-shoal:".into(), |text, line| format!("{text}\n{line}")));
    }
    found
}

fn setting_fault(yaml: &str) -> Option<String> {
    let file = format!("services:\n a:\n  {}", yaml.replace('\n', "\n  "));
    let findings = match Document::parse(&file) {
        Ok(document) => translate(&document, "stack", &[], &NoFiles).1,
        Err(error) => return Some(error),
    };
    // The other refusals are about what an excerpt leaves out.
    let mut refusals = findings.refusals.iter();
    let refusal = refusals.find(|refusal| refusal.key.contains("x-shoal"))?;
    Some(refusal.to_string())
}

struct NoFiles;

impl Sources for NoFiles {
    fn file(&self, _: &str) -> Result<File, String> {
        Err("no such file".into())
    }

    fn variable(&self, _: &str) -> Result<String, String> {
        Err("not set".into())
    }

    fn is_in_project(&self, _: &str) -> bool {
        false
    }
}
