//! Words of an instruction: quoted ones, flags, the JSON form.

use crate::error::Error;
use serde_json::Value;

/// The first word, and the rest without the blanks between.
pub(crate) fn first(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim_start())
}

/// Splits at blanks outside of quotes, and leaves quotes and escapes as they are.
pub(crate) fn split(text: &str, escape: char) -> Vec<&str> {
    let mut words = Vec::new();
    let (mut start, mut quote) = (None, None);
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        if c.is_whitespace() && quote.is_none() {
            words.extend(start.take().map(|start| &text[start..at]));
            continue;
        }
        start.get_or_insert(at);
        match (c, quote) {
            (c, None | Some('"')) if c == escape => drop(chars.next()),
            (c, Some(q)) if c == q => quote = None,
            ('"' | '\'', None) => quote = Some(c),
            _ => {}
        }
    }
    words.extend(start.map(|start| &text[start..]));
    words
}

/// The `--flags` at the beginning, without quotes, and the rest.
pub(crate) fn flags(text: &str) -> (Vec<String>, &str) {
    let mut flags = Vec::new();
    let mut rest = text.trim_start();
    while rest.starts_with("--") {
        let (mut flag, mut quote, mut end) = (String::new(), None, rest.len());
        let mut chars = rest.char_indices();
        while let Some((at, c)) = chars.next() {
            match (c, quote) {
                (c, None) if c.is_whitespace() => {
                    end = at;
                    break;
                }
                ('\\', None | Some('"')) => flag.extend(chars.next().map(|(_, c)| c)),
                (c, Some(q)) if c == q => quote = None,
                ('"' | '\'', None) => quote = Some(c),
                (c, _) => flag.push(c),
            }
        }
        rest = rest[end..].trim_start();
        if flag == "--" {
            break;
        }
        flags.push(flag);
    }
    (flags, rest)
}

/// The strings of `["a", "b"]`. None for text that is no JSON list, which then is in shell form.
pub(crate) fn json(text: &str) -> Result<Option<Vec<String>>, Error> {
    if !text.trim_start().starts_with('[') {
        return Ok(None);
    }
    let Ok(list) = serde_json::from_str::<Vec<Value>>(text) else {
        return Ok(None);
    };
    let words: Option<Vec<String>> = list
        .into_iter()
        .map(|value| match value {
            Value::String(word) => Some(word),
            _ => None,
        })
        .collect();
    match words {
        Some(words) => Ok(Some(words)),
        None => Err(Error::new(
            "when using JSON array syntax, arrays must be comprised of strings only",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_keep_their_quotes() {
        assert_eq!(
            split("a='b  c'  \"d e\" f\\ g", '\\'),
            ["a='b  c'", "\"d e\"", "f\\ g"]
        );
        assert_eq!(split("a` b \\", '`'), ["a` b", "\\"]);
        let (found, rest) = flags("--mount=type=cache,target=\"/a b\" --x  cmd --y");
        assert_eq!(found, ["--mount=type=cache,target=/a b", "--x"]);
        assert_eq!(rest, "cmd --y");
        assert_eq!(json("['a']").expect("shell form"), None);
        assert_eq!(json("[\"a\"] # b").expect("shell form"), None);
        assert_eq!(json("[\"a\"] ").expect("JSON"), Some(vec!["a".into()]));
        assert!(json("[\"a\", 1]").is_err());
    }
}
