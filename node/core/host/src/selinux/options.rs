//! `--security-opt label=…`, and the same settings of a service or a pod.

use shoal_api_types::swarm::SeLinuxContext;

/// An empty field keeps the policy's default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Options {
    pub context: SeLinuxContext,
    pub file_type: String,
}

impl Options {
    /// Ignores the security options that do not concern SELinux.
    pub fn parse(security_options: &[String]) -> Result<Options, String> {
        let mut options = Options::default();
        for option in security_options.iter().filter_map(|option| label_option(option)) {
            options.set(option)?;
        }
        Ok(options)
    }

    /// `option` is the text after `label=`.
    pub fn set(&mut self, option: &str) -> Result<(), String> {
        if option == "disable" {
            self.context.disable = true;
            return Ok(());
        }
        let invalid = || {
            format!(
                "invalid label option {option:?}: use disable, or user, role, type, level or filetype with a colon and a value"
            )
        };
        let (key, value) = option.split_once(':').ok_or_else(invalid)?;
        let (field, punctuation) = match key {
            "user" => (&mut self.context.user, "_.-"),
            "role" => (&mut self.context.role, "_.-"),
            "type" => (&mut self.context.kind, "_.-"),
            "level" => (&mut self.context.level, ":,.-"),
            "filetype" => (&mut self.file_type, "_.-"),
            _ => return Err(invalid()),
        };
        // The value becomes part of a list of mount options.
        if value.is_empty()
            || !value
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
        {
            return Err(invalid());
        }
        value.clone_into(field);
        Ok(())
    }
}

/// The text after `label=`, also in Docker's two older spellings.
pub fn label_option(security_option: &str) -> Option<&str> {
    match security_option.split_once(['=', ':']) {
        Some(("label", option)) => Some(option),
        _ => (security_option == "disable").then_some(security_option),
    }
}

pub fn security_options(context: &SeLinuxContext) -> Vec<String> {
    if context.disable {
        return vec!["label=disable".into()];
    }
    let fields = [
        ("user", &context.user),
        ("role", &context.role),
        ("level", &context.level),
        ("type", &context.kind),
    ];
    let given = fields.into_iter().filter(|(_, value)| !value.is_empty());
    given.map(|(key, value)| format!("label={key}:{value}")).collect()
}
