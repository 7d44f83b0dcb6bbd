//! Limits on request bodies. Those that hold for every body are checked before the body is decoded into its type, which costs far more.

use shoal_api_backend::Error;
use shoal_api_types::container::CreateRequest;
use shoal_api_types::go::Json;
use shoal_api_types::limits::{
    Exceeded, JSON_VALUES, LABEL_BYTES, LABELS, MOUNTS, NETWORKS, SERVICE_PORTS, SUBNETS,
};
use shoal_api_types::network::NetworkCreateRequest;

/// Counts the values of a JSON text without building them.
pub(crate) fn check_values(text: &[u8]) -> Result<(), Exceeded> {
    if text.len() as u64 <= JSON_VALUES.max {
        return Ok(());
    }
    let (mut values, mut in_string, mut escaped) = (0, false, false);
    for byte in text {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = in_string,
            b'"' => in_string = !in_string,
            b',' | b'[' | b'{' if !in_string => values += 1,
            _ => {}
        }
    }
    JSON_VALUES.check(values)
}

/// Checks every `Labels` and `Ports` field, wherever it is. The parser has bounded the depth.
pub(crate) fn check_fields(value: &Json) -> Result<(), Exceeded> {
    match value {
        Json::List(items) => items.iter().try_for_each(check_fields),
        Json::Object(fields) => {
            // A field that is given twice is merged.
            let (mut count, mut bytes) = (0, 0);
            for (name, field) in fields {
                match field {
                    Json::Object(labels) if name.eq_ignore_ascii_case("Labels") => {
                        count += labels.len();
                        bytes += labels.iter().map(label_bytes).sum::<usize>();
                    }
                    Json::List(ports) if name.eq_ignore_ascii_case("Ports") => {
                        SERVICE_PORTS.check(ports.len())?
                    }
                    other => check_fields(other)?,
                }
            }
            LABELS.check(count)?;
            LABEL_BYTES.check(bytes)
        }
        _ => Ok(()),
    }
}

fn label_bytes((key, value): &(String, Json)) -> usize {
    match value {
        Json::Text(text) => key.len() + text.len(),
        _ => key.len(),
    }
}

pub(crate) fn check_container(request: &CreateRequest) -> Result<(), Error> {
    let host = &request.host_config;
    let mounts = host.mounts.len() + host.binds.len() + host.tmpfs.len() + request.config.volumes.len();
    let networks = request.networking_config.endpoints_config.len();
    let checked = MOUNTS.check(mounts).and(NETWORKS.check(networks));
    checked.map_err(|error| Error::invalid(error.to_string()))
}

/// Each subnet is compared with every other one.
pub(crate) fn check_subnets(request: &NetworkCreateRequest) -> Result<(), Error> {
    let count = request.ipam.as_ref().map_or(0, |ipam| ipam.config.len());
    SUBNETS
        .check(count)
        .map_err(|error| Error::invalid(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_in_strings_are_no_values() {
        assert!(check_values(format!(r#"["\"{}"]"#, ",".repeat(600_000)).as_bytes()).is_ok());
        assert!(check_values(format!(r#"["\\"{}]"#, ",0".repeat(600_000)).as_bytes()).is_err());
    }
}
