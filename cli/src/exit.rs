//! Exit codes, error messages and interruption by signals.

use shoal_cli_platform::file::is_broken_pipe;
pub use shoal_cli_platform::interruption;

/// An error with its own exit code and message.
#[derive(Debug)]
pub struct Exit(pub u8, pub String);

impl std::fmt::Display for Exit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.1)
    }
}

impl std::error::Error for Exit {}

pub fn failure_code(error: &anyhow::Error) -> u8 {
    error.downcast_ref::<Exit>().map_or(1, |e| e.0)
}

/// Joins an error and its causes, each once: some errors already include their cause.
pub fn error_message(error: &anyhow::Error) -> String {
    shoal_api_types::os_error::message(error.as_ref())
}

/// The reader of our output has gone (`shoal logs x | head`). A broken connection to the daemon is another matter.
pub fn is_closed_output(error: &anyhow::Error) -> bool {
    let on_the_way = |cause: &(dyn std::error::Error + 'static)| cause.is::<shoal_api_client::Error>();
    !error.chain().any(on_the_way)
        && error
            .chain()
            .any(|cause| cause.downcast_ref::<std::io::Error>().is_some_and(is_broken_pipe))
}

/// Decides by the number at the end of an OS error, since Windows translates the text.
pub fn names_broken_pipe(message: &str) -> bool {
    let code = message
        .rsplit_once("(os error ")
        .and_then(|(_, rest)| rest.strip_suffix(')')?.parse().ok());
    code.is_some_and(|code| is_broken_pipe(&std::io::Error::from_raw_os_error(code)))
}

pub fn is_local_daemon_missing(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(shoal_api_client::Error::Connect { target, .. })
        if target.starts_with("unix:") || target.starts_with("npipe:"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::{Context, Result};

    fn broken() -> std::io::Error {
        std::io::ErrorKind::BrokenPipe.into()
    }

    #[test]
    fn a_cause_is_told_once() {
        let source = std::io::Error::other("no such socket");
        let target = "unix:///x".into();
        let error: Result<()> = Err(shoal_api_client::Error::Connect { target, source }.into());
        let text = error_message(&error.context("listing").unwrap_err());
        assert_eq!(text.matches("no such socket").count(), 1, "{text}");
        assert!(text.starts_with("listing: Cannot connect"), "{text}");
    }

    #[test]
    fn only_our_own_output_ends_us_quietly() {
        let error: Result<()> = Err(broken().into());
        assert!(is_closed_output(&error.context("writing").unwrap_err()));
        assert!(!is_closed_output(&shoal_api_client::Error::Io(broken()).into()));
    }
}
