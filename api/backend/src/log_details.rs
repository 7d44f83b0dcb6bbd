//! The attributes that `logs --details` shows before each line.

use shoal_api_types::go::percent_encode;

/// Encodes one attribute as `key=value`, each escaped as in a query.
pub fn encode((key, value): (&String, &String)) -> String {
    format!("{}={}", percent_encode(key), percent_encode(value)).replace("%20", "+")
}

/// Hides all values except the tag and the [encoded](encode) `labels`. A log does not record where an attribute came from.
pub fn hide_env(details: &str, labels: &[String]) -> String {
    let shown = details.split(',').map(|pair| match pair.split_once('=') {
        Some((key, _)) if key != "tag" && !labels.iter().any(|label| label == pair) => {
            format!("{key}=[hidden]")
        }
        _ => pair.to_owned(),
    });
    shown.collect::<Vec<_>>().join(",")
}
