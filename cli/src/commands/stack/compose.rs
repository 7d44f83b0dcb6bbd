//! Runs Docker Compose, only to resolve a project.

use crate::settings;
use anyhow::{Context, Result, anyhow, bail};
use shoal_node_core_compose::{Document, unset};
use std::io::Write;
use std::process::{Command, Output, Stdio};

/// Without a terminal, Compose prints a warning as a log record.
const WARNING: &str = "level=warning msg=";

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
        for warning in relevant(&warnings) {
            eprintln!("warning: {warning}");
        }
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
        let output = self.run(args)?;
        let errors = String::from_utf8_lossy(&output.stderr);
        let lines: Vec<String> = errors.lines().map(str::to_owned).collect();
        if !output.status.success() {
            let key = if errors.contains("dependency cycle") {
                "depends_on: "
            } else {
                ""
            };
            let warnings = relevant(&lines)
                .into_iter()
                .map(|text| format!("warning: {text}"));
            let causes = lines.iter().filter(|line| !line.contains(WARNING)).cloned();
            let text = Vec::from_iter(causes.chain(warnings)).join("\n");
            bail!("could not read the project: {key}{text}");
        }
        Document::parse(&String::from_utf8_lossy(&output.stdout))
            .map(|document| (document, lines))
            .map_err(|why| anyhow!("could not read the output of Compose: {why}"))
    }

    pub fn run(&self, args: &[&str]) -> Result<Output> {
        let mut command = Command::new(super::compose_program::find()?);
        command
            .env_remove("DOCKER_CLI_PLUGIN_ORIGINAL_CLI_COMMAND")
            .args(&self.options)
            .args(args)
            .envs(self.variables.iter().cloned())
            .envs(settings::env("DOCKER_CONFIG").map(|dir| ("DOCKER_CONFIG", dir)));
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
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

/// The warnings about how the project was resolved. Compose's others differ by version and concern its own runtime, such as
/// that it ignores `deploy.placement`.
fn relevant(lines: &[String]) -> Vec<String> {
    let unset = unset::variables(lines).into_iter();
    let unset = unset.map(|name| format!("the variable {name} is not set, so its value is empty"));
    let message = |line: &String| serde_json::from_str::<String>(line.split_once(WARNING)?.1).ok();
    // Compose names the one that it chose only if it finds several.
    let chosen = lines.iter().filter_map(message).filter_map(|message| {
        let file = message.strip_prefix("Using ")?;
        Some(format!(
            "several Compose files have a default name, and {file} is used: choose with -c"
        ))
    });
    chosen.chain(unset).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_warnings_about_resolving_the_project_are_shown() {
        let lines = [
            "a.yaml: the attribute `version` is obsolete, it will be ignored",
            "service web: deploy.placement is only honored by the Swarm scheduler",
            r#"The "PW" variable is not set. Defaulting to a blank string."#,
            r#"The "PW" variable is not set. Defaulting to a blank string."#,
            "Found multiple config files with supported names: /compose.yaml, /compose.yml",
            "Using /compose.yaml",
        ];
        assert_eq!(
            relevant(&lines.map(|line| format!("time=\"0\" {WARNING}{line:?}"))),
            [
                "several Compose files have a default name, and /compose.yaml is used: choose with -c",
                "the variable PW is not set, so its value is empty"
            ]
        );
    }
}
