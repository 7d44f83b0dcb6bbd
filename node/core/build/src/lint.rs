//! What is allowed and unwise: the rules of `docker build --check`.

mod rules;

pub use rules::Warning;

use crate::dockerfile::{Dockerfile, Instruction, Kind};
use crate::environment::Environment;
use crate::error::{Error, Lines, nearest};
use crate::mount::boolean;
use crate::options::Options;
use rules::{EXPERIMENTAL, RULES};
use std::collections::BTreeSet;

/// Each "did you mean" compares a name with all variables.
const SUGGESTIONS_MAX: usize = 20;

/// What was found, and which rules are on.
#[derive(Debug, Default)]
pub struct Lint {
    found: BTreeSet<Warning>,
    skipped: BTreeSet<String>,
    experimental: BTreeSet<String>,
    fails: bool,
    /// The file has a `# syntax=` line, for which Docker would fetch a newer frontend than its own.
    newer_frontend: bool,
    suggestions: usize,
}

impl Lint {
    /// Starts with the findings that need only the text of the file.
    pub fn of_file(dockerfile: &Dockerfile, options: &Options) -> Result<Lint, Error> {
        let mut lint = Lint::of_syntax(dockerfile, options)?;
        lint.instruction_casing(dockerfile);
        lint.stage_names(dockerfile);
        Ok(lint)
    }

    /// Starts with the findings about single instructions. These are reported also for a file with a syntax error.
    pub fn of_syntax(dockerfile: &Dockerfile, options: &Options) -> Result<Lint, Error> {
        let given = options.args.get("BUILDKIT_DOCKERFILE_CHECK");
        let check = given
            .or(dockerfile.directives.check.as_ref())
            .filter(|_| !options.classic);
        let mut lint = Lint::new(check.map_or("", |check| check))?;
        lint.newer_frontend = dockerfile.directives.syntax.is_some();
        for &line in &dockerfile.gaps {
            let lines = Lines {
                first: line,
                last: line,
            };
            lint.warn(
                "NoEmptyContinuation",
                "Empty continuation line".into(),
                lines,
                &[],
            );
        }
        let global = dockerfile.args.iter().map(|instruction| &**instruction);
        global
            .chain(in_stages(dockerfile))
            .for_each(|one| lint.syntax(one));
        Ok(lint)
    }

    /// From `skip=A,B;error=true;experimental=all`.
    fn new(options: &str) -> Result<Lint, Error> {
        let mut lint = Lint::default();
        for option in options
            .split(';')
            .map(str::trim)
            .filter(|option| !option.is_empty())
        {
            let (key, value) = option.split_once('=').unwrap_or((option, ""));
            let invalid = || Error::new(format!("failed to parse check option {option:?}"));
            let rules = || {
                value
                    .split(',')
                    .map(|rule| rule.trim().to_ascii_lowercase())
                    .collect()
            };
            match key.trim() {
                "skip" => lint.skipped = rules(),
                "experimental" => lint.experimental = rules(),
                "error" => lint.fails = boolean(value.trim()).ok_or_else(invalid)?,
                _ => return Err(invalid()),
            }
        }
        Ok(lint)
    }

    /// `comments` may switch a rule off for one instruction: `# check=skip=A`.
    pub fn warn(&mut self, rule: &str, message: String, lines: Lines, comments: &[String]) {
        let Some((rule, description)) = RULES.iter().find(|(name, _)| *name == rule) else {
            return;
        };
        let lower = rule.to_ascii_lowercase();
        let listed = |list: &BTreeSet<String>| list.contains("all") || list.contains(&lower);
        let here = comments
            .iter()
            .filter_map(|comment| comment.strip_prefix("check=skip="));
        let here = here
            .flat_map(|rules| rules.split([',', ';']))
            .any(|word| word.trim().eq_ignore_ascii_case(rule) || word.trim() == "all");
        // `skip=all` does not apply to experimental rules.
        let enabled = match EXPERIMENTAL.contains(rule) {
            true => listed(&self.experimental) && !self.skipped.contains(&lower),
            false => !listed(&self.skipped),
        };
        if here || !enabled {
            return;
        }
        self.found.insert(Warning {
            lines,
            rule,
            description,
            message,
        });
    }

    fn about(&mut self, rule: &str, message: String, instruction: &Instruction) {
        self.warn(rule, message, instruction.lines, &instruction.comments);
    }

    /// The findings in the order of the file.
    pub fn warnings(&self) -> Vec<Warning> {
        self.found.iter().cloned().collect()
    }

    /// Adds the findings so far to an error.
    pub fn attach(&self, error: Error) -> Error {
        let warnings = self.warnings();
        Error { warnings, ..error }
    }

    /// The findings, or an error if they are to fail the build.
    pub fn done(self) -> Result<Vec<Warning>, Error> {
        if !self.fails || self.found.is_empty() {
            return Ok(self.warnings());
        }
        let rules: BTreeSet<&str> = self.found.iter().map(|warning| warning.rule).collect();
        let rules: Vec<&str> = rules.into_iter().collect();
        Err(self.attach(Error {
            lines: self.found.iter().map(|warning| warning.lines).collect(),
            ..Error::new(format!("lint violation found for rules: {}", rules.join(", ")))
        }))
    }

    /// ARGs before the first FROM neither count nor are reported.
    fn instruction_casing(&mut self, dockerfile: &Dockerfile) {
        let count =
            |has_case: fn(&str) -> bool| in_stages(dockerfile).filter(|one| has_case(&one.name)).count();
        let (case, has_case): (_, fn(&str) -> bool) = match count(is_lower) > count(is_upper) {
            true => ("lowercase", is_lower),
            false => ("uppercase", is_upper),
        };
        for instruction in in_stages(dockerfile).filter(|one| !has_case(&one.name)) {
            let message = format!("{} is not in {case}, as most instructions are", instruction.name);
            self.about("ConsistentInstructionCasing", message, instruction);
        }
    }

    fn stage_names(&mut self, dockerfile: &Dockerfile) {
        let mut names = BTreeSet::new();
        for from in dockerfile.stages.iter().map(|stage| &stage.from) {
            let Kind::From { name, .. } = &from.kind else {
                continue;
            };
            if matches!(&**name, "scratch" | "context") {
                self.about(
                    "ReservedStageName",
                    format!("{name:?} is reserved and cannot name a stage"),
                    from,
                );
            }
            if !name.is_empty() && !names.insert(name) {
                self.about(
                    "DuplicateStageName",
                    format!("An earlier stage is already named {name:?}"),
                    from,
                );
            }
        }
    }

    fn syntax(&mut self, instruction: &Instruction) {
        match &instruction.kind {
            Kind::Maintainer(_) => {
                let message = "MAINTAINER is deprecated: use a label".into();
                self.about("MaintainerDeprecated", message, instruction);
            }
            Kind::From {
                name,
                written: Some((as_written, word)),
                ..
            } => {
                if as_written != name {
                    let message = format!("Stage name '{as_written}' should be lowercase");
                    self.about("StageNameCasing", message, instruction);
                }
                // A FROM in mixed case is reported by ConsistentInstructionCasing alone.
                let from = &instruction.name;
                if (is_lower(from) && !is_lower(word)) || (is_upper(from) && !is_upper(word)) {
                    let message = format!("'{word}' and '{from}' are not in the same case");
                    self.about("FromAsCasing", message, instruction);
                }
                self.description(&[name], instruction);
            }
            Kind::Arg(args) => {
                let names: Vec<&String> = args.iter().map(|(name, _)| name).collect();
                self.description(&names, instruction);
            }
            _ => {}
        }
    }

    /// The comment line directly above has to begin with one of the names.
    fn description(&mut self, names: &[&String], instruction: &Instruction) {
        let first_word = instruction
            .comments
            .last()
            .and_then(|comment| comment.split(' ').next());
        if first_word.is_some_and(|word| !names.iter().any(|name| *name == word)) {
            let names: Vec<&str> = names.iter().map(|name| name.as_str()).collect();
            let message = format!("The comment does not begin with {}", names.join(" or "));
            self.about("InvalidDefinitionDescription", message, instruction);
        }
    }

    /// Rules about one instruction that is part of the build.
    pub fn instruction(&mut self, instruction: &Instruction) {
        if let Kind::Env(pairs) | Kind::Label(pairs) = &instruction.kind
            && pairs.iter().any(|pair| pair.legacy)
        {
            let name = instruction.name.to_ascii_uppercase();
            let message = format!("{name} key=value is the form to use, not {name} key value");
            self.about("LegacyKeyValueFormat", message, instruction);
        }
        let keys: Vec<&str> = match &instruction.kind {
            Kind::Env(pairs) => pairs.iter().map(|pair| &*pair.key).collect(),
            Kind::Arg(args) => args.iter().map(|(name, _)| &**name).collect(),
            _ => Vec::new(),
        };
        let newer = self.newer_frontend;
        for key in keys.into_iter().filter(|key| names_a_secret(key, newer)) {
            let name = instruction.name.to_ascii_uppercase();
            let message = format!("{name} {key:?} looks like a secret, and images show it");
            self.about("SecretsUsedInArgOrEnv", message, instruction);
        }
    }

    /// The words of EXPOSE, with variables replaced.
    pub fn ports(&mut self, words: &[String], instruction: &Instruction) {
        for port in words.iter().flat_map(|word| word.split_whitespace()) {
            let protocol = port.split_once('/').map_or("", |(_, protocol)| protocol);
            if !is_lower(protocol) {
                let message = format!("Protocol '{protocol}' should be lowercase");
                self.about("ExposeProtoCasing", message, instruction);
            }
            if port.contains(':') {
                let message = format!("'{port}' names more than a port of the container");
                self.about("ExposeInvalidFormat", message, instruction);
            }
        }
    }

    /// Reports the names, which have no value, unless an ARG declares them.
    pub fn undefined(
        &mut self,
        rule: &str,
        names: &BTreeSet<String>,
        known: &Environment,
        instruction: &Instruction,
    ) {
        for name in names.iter().filter(|name| !known.is_declared(name)) {
            self.suggestions += 1;
            let near = (self.suggestions <= SUGGESTIONS_MAX).then(|| nearest(name, known.names()));
            let hint = match near.flatten() {
                Some(near) => format!(" (did you mean ${near}?)"),
                None => String::new(),
            };
            self.about(
                rule,
                format!("Variable '${name}' is not defined{hint}"),
                instruction,
            );
        }
    }
}

fn in_stages(dockerfile: &Dockerfile) -> impl Iterator<Item = &Instruction> {
    let stages = dockerfile.stages.iter();
    let all = stages.flat_map(|stage| std::iter::once(&stage.from).chain(&stage.instructions));
    all.map(|instruction| &**instruction)
}

fn is_lower(word: &str) -> bool {
    !word.contains(|c: char| c.is_ascii_uppercase())
}

fn is_upper(word: &str) -> bool {
    !word.contains(|c: char| c.is_ascii_lowercase())
}

/// `API_KEY`, `db_password_1`, `TOKEN`; not `PUBLIC_KEY`. Newer frontends also pass `PASSWORD_FILE` and `AUTH_VERSION`.
fn names_a_secret(key: &str, newer_frontend: bool) -> bool {
    const WORDS: [&str; 10] = [
        "apikey",
        "auth",
        "credential",
        "credentials",
        "key",
        "password",
        "pword",
        "passwd",
        "secret",
        "token",
    ];
    let key = key.to_ascii_lowercase();
    let harmless = |word: &str| word == "public" || (newer_frontend && matches!(word, "file" | "version"));
    key.split('_').any(|word| WORDS.contains(&word)) && !key.split('_').any(harmless)
}
