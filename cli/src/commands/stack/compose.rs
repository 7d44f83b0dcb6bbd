//! Runs Docker Compose on a project.

use crate::settings;
use anyhow::{Context, Result, anyhow, bail};
use shoal_node_core_compose::{Document, unset};
use std::io::Write;
use std::process::{Command, Output, Stdio};

/// The options and the standard input that select a project.
#[derive(Default, Clone)]
pub struct Compose {
    pub options: Vec<String>,
    pub input: String,
    pub variables: Vec<(String, String)>,
}

impl Compose {
    /// Compose omits a secret that no service mounts, such as a certificate for the ingress.
    /// Also returns the variables that are not set.
    pub fn load(&self) -> Result<(Document, Vec<String>)> {
        let (mut document, warnings) = self.resolve_with_warnings(&["config"])?;
        warnings.iter().for_each(|line| eprintln!("{line}"));
        if !document.missing_route_secrets().is_empty() {
            document.add_route_secrets(&self.resolve(&["--all-resources", "config"])?);
        }
        Ok((document, unset::variables(&warnings).into_iter().collect()))
    }

    /// Replaces the variables in each text. The options must make Compose read its standard input.
    pub fn interpolate(&self, texts: &[String]) -> Option<Vec<String>> {
        let key = |index: usize| format!("x-{index}");
        let mut input = serde_json::json!({"name": "a", "services": {"a": {"image": "a"}}});
        for (index, text) in texts.iter().enumerate() {
            input[key(index)] = text.as_str().into();
        }
        let compose = Compose {
            input: input.to_string(),
            ..self.clone()
        };
        let document = compose.resolve(&["config"]).ok()?;
        (0..texts.len())
            .map(|index| document.text(&key(index)).map(str::to_owned))
            .collect()
    }

    pub fn resolve(&self, args: &[&str]) -> Result<Document> {
        Ok(self.resolve_with_warnings(args)?.0)
    }

    fn resolve_with_warnings(&self, args: &[&str]) -> Result<(Document, Vec<String>)> {
        let output = self.run(&[], args, Stdio::piped)?;
        let errors = String::from_utf8_lossy(&output.stderr);
        let lines = errors
            .lines()
            .filter(|line| !line.contains("`version` is obsolete"));
        let lines: Vec<String> = lines.map(readable).collect();
        if !output.status.success() {
            let key = if errors.contains("dependency cycle") {
                "depends_on: "
            } else {
                ""
            };
            bail!("could not read the project: {key}{}", lines.join("\n"));
        }
        Document::parse(&String::from_utf8_lossy(&output.stdout))
            .map(|document| (document, lines))
            .map_err(|why| anyhow!("could not read the output of Compose: {why}"))
    }

    /// `connection` has options of the docker CLI, such as `--host`.
    pub fn run(&self, connection: &[String], args: &[&str], output: fn() -> Stdio) -> Result<Output> {
        let mut command = Command::new(super::compose_program::find()?);
        command
            .args(connection)
            .env_remove("DOCKER_CLI_PLUGIN_ORIGINAL_CLI_COMMAND")
            .args(&self.options)
            .args(args)
            .envs(self.variables.iter().cloned())
            .envs(settings::env("DOCKER_CONFIG").map(|dir| ("DOCKER_CONFIG", dir)));
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(output())
            .stderr(output())
            .spawn()
            .context("could not start Compose")?;
        let stdin = child.stdin.take();
        let output = std::thread::scope(|scope| {
            // If Compose stops reading, its own error says why.
            scope.spawn(|| stdin.map(|mut stdin| stdin.write_all(self.input.as_bytes())));
            child.wait_with_output()
        });
        output.context("could not run Compose")
    }
}

/// Without a terminal, Compose prints a warning as a log record.
fn readable(line: &str) -> String {
    let message = line
        .split_once("level=warning msg=")
        .and_then(|(_, quoted)| serde_json::from_str::<String>(quoted).ok());
    message.map_or(line.into(), |message| format!("warning: {message}"))
}
