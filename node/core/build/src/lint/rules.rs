//! The names and descriptions of the lint rules.

use crate::error::Lines;

/// Shown by clients as `Rule: message (line N)`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Warning {
    pub lines: Lines,
    /// `StageNameCasing`.
    pub rule: &'static str,
    pub description: &'static str,
    pub message: String,
}

impl Warning {
    /// The rule's page in Docker's documentation.
    pub fn url(&self) -> String {
        let mut name = String::new();
        for (at, c) in self.rule.char_indices() {
            // JSONArgs: the last capital of a run begins the next word.
            let next = self.rule[at + 1..].starts_with(|c: char| c.is_ascii_lowercase());
            let after = self.rule[..at].ends_with(|c: char| c.is_ascii_lowercase());
            if at > 0 && c.is_ascii_uppercase() && (next || after) {
                name.push('-');
            }
            name.push(c.to_ascii_lowercase());
        }
        format!("https://docs.docker.com/go/dockerfile/rule/{name}/")
    }
}

/// Rules and what they are about.
pub(super) const RULES: [(&str, &str); 22] = [
    ("StageNameCasing", "Stage names are lowercase"),
    ("FromAsCasing", "FROM and AS are written in the same case"),
    (
        "NoEmptyContinuation",
        "A continued instruction has no empty lines",
    ),
    (
        "ConsistentInstructionCasing",
        "All instructions are written in the same case",
    ),
    ("DuplicateStageName", "Each stage has a name of its own"),
    ("ReservedStageName", "No stage is called scratch or context"),
    (
        "JSONArgsRecommended",
        "CMD and ENTRYPOINT in JSON form let the program receive signals",
    ),
    ("MaintainerDeprecated", "A label replaces MAINTAINER"),
    ("UndefinedArgInFrom", "FROM uses declared ARGs only"),
    ("UndefinedVar", "Variables are declared before they are used"),
    (
        "InvalidDefaultArgInFrom",
        "The defaults of ARGs give a valid base image",
    ),
    (
        "WorkdirRelativePath",
        "The first WORKDIR is absolute, whatever the base image has",
    ),
    (
        "MultipleInstructionsDisallowed",
        "Only the last of several CMD, ENTRYPOINT or HEALTHCHECK counts",
    ),
    ("LegacyKeyValueFormat", "Keys and values are joined by ="),
    (
        "InvalidBaseImagePlatform",
        "The base image is for the platform of the build",
    ),
    (
        "RedundantTargetPlatform",
        "$TARGETPLATFORM is the default of FROM --platform",
    ),
    (
        "FromPlatformFlagConstDisallowed",
        "FROM --platform is not a constant",
    ),
    (
        "SecretsUsedInArgOrEnv",
        "ARG and ENV hold no secrets, since images show them",
    ),
    ("ExposeProtoCasing", "Protocols in EXPOSE are lowercase"),
    ("ExposeInvalidFormat", "EXPOSE names ports of the container only"),
    (
        "CopyIgnoredFile",
        "Copied files are not excluded by .dockerignore",
    ),
    (
        "InvalidDefinitionDescription",
        "A comment above a stage or an ARG begins with its name",
    ),
];
pub(super) const EXPERIMENTAL: [&str; 2] = ["CopyIgnoredFile", "InvalidDefinitionDescription"];
