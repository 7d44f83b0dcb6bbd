//! Errors of the operating system in Go's wording, which clients and scripts match on.
//!
//! Rust prints `Address already in use (os error 98)` where Go prints `address already in use`. Errors are formatted into
//! messages in every crate, so the text is rewritten where it leaves the daemon: the API's message fields name [`serialize`].

use serde::Serializer;
use std::borrow::Cow;

const MARK: &str = " (os error ";

/// An error and its causes on one line, without those that it quotes already.
pub fn message(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| cause.source()).map(ToString::to_string) {
        if text.is_empty() {
            text = cause;
        } else if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    reword(&text).into_owned()
}

/// Rewrites every OS error in a message. Text that only resembles one is unchanged.
pub fn reword(message: &str) -> Cow<'_, str> {
    let mut out = String::new();
    let mut copied = 0;
    for (at, _) in message.match_indices(MARK) {
        let rest = &message[at + MARK.len()..];
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        let Ok(code) = rest[..digits].parse() else {
            continue;
        };
        let printed = std::io::Error::from_raw_os_error(code).to_string();
        let Some((words, _)) = printed.split_once(MARK) else {
            continue;
        };
        let start = at.checked_sub(words.len()).filter(|start| *start >= copied);
        let is_printed = |start: &usize| message.as_bytes()[*start..].starts_with(printed.as_bytes());
        if let Some(start) = start.filter(is_printed) {
            out.push_str(&message[copied..start]);
            out.push_str(&uncapitalize(words));
            copied = start + printed.len();
        }
    }
    match copied {
        0 => Cow::Borrowed(message),
        _ => Cow::Owned(out + &message[copied..]),
    }
}

/// Go keeps the case of an initial acronym, as in `RFS specific error`.
fn uncapitalize(words: &str) -> String {
    match words.as_bytes() {
        [first, second, ..] if first.is_ascii_uppercase() && second.is_ascii_lowercase() => {
            words[..1].to_ascii_lowercase() + &words[1..]
        }
        _ => words.to_owned(),
    }
}

/// For `serialize_with` on a field that holds a message of the daemon. Never for the output of a container.
pub fn serialize<S: Serializer>(message: &str, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&reword(message))
}

/// The same for a list of warnings.
pub fn serialize_all<S: Serializer>(messages: &crate::Slice<String>, to: S) -> Result<S::Ok, S::Error> {
    match &messages.0 {
        Some(messages) => to.collect_seq(messages.iter().map(|message| reword(message))),
        None => to.serialize_none(),
    }
}

#[cfg(test)]
mod tests {
    use super::reword;
    use crate::container::State;
    use crate::message::{ErrorResponse, JsonMessage};
    use crate::swarm::TaskStatus;
    use std::io::Error;

    #[test]
    fn every_os_error_in_a_message_is_reworded() {
        let [taken, missing, io] = [98, 2, 5].map(Error::from_raw_os_error);
        assert_eq!(
            reword(&format!("bind É: {taken}; open /A: {missing}{io}.")),
            "bind É: address already in use; open /A: no such file or directoryinput/output error."
        );
        for other in [
            "Denied (os error 2)",
            "é (os error ",
            "x (os error 99999999999)",
            "",
        ] {
            assert_eq!(reword(other), other);
        }
    }

    #[test]
    fn responses_streams_and_statuses_are_reworded() {
        let text = || format!("write: {}", Error::from_raw_os_error(28));
        let container = State {
            error: text(),
            ..State::default()
        };
        let task = TaskStatus {
            err: text(),
            ..TaskStatus::default()
        };
        let response = ErrorResponse { message: text() };
        let sent = serde_json::to_string(&(response, JsonMessage::failure(text()), container, task)).unwrap();
        assert_eq!(
            sent.matches("\"write: no space left on device\"").count(),
            5,
            "{sent}"
        );
    }
}
