//! Parsers for flag values that containers, services and builds share.

pub use crate::csv::csv;
use crate::format::bytes_of;
use crate::stand_in::is_docker;
use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value as Json, json};
use shoal_api_types::go::parse_bool;
use std::io::{self, Read};
use std::net::IpAddr;
use std::path::{Component, PathBuf};

/// Splits a command into words as a shell does, without expanding anything.
pub fn words(command: &str) -> Result<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut chars = command.chars();
    while let Some(c) = chars.next() {
        match (c, quote) {
            (c, Some(open)) if c == open => quote = None,
            ('\\', None | Some('"')) => {
                let escaped = chars
                    .next()
                    .with_context(|| format!("{command:?} ends with a backslash"))?;
                word.get_or_insert_default().push(escaped);
            }
            ('"' | '\'', None) => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (c, None) if c.is_ascii_whitespace() => words.extend(word.take()),
            (c, _) => word.get_or_insert_default().push(c),
        }
    }
    ensure!(quote.is_none(), "a quote is not closed in {command:?}");
    words.extend(word);
    Ok(words)
}

/// Spells `net_admin` as `CAP_NET_ADMIN`.
pub fn capability(name: &str) -> String {
    match name.trim().to_uppercase() {
        name if name == "ALL" || name == "RESET" || name.starts_with("CAP_") => name,
        name => format!("CAP_{name}"),
    }
}

/// Splits `NAME:ADDRESS` or `NAME=ADDRESS`.
pub fn extra_host(entry: &str) -> Result<(&str, &str)> {
    let (name, address) = entry
        .split_once('=')
        .or(entry.split_once(':'))
        .unwrap_or_default();
    let address = address.trim_matches(['[', ']']);
    ensure!(
        !name.is_empty() && (address == "host-gateway" || address.parse::<IpAddr>().is_ok()),
        "invalid host {entry:?}: use NAME:ADDRESS, with an IP address or host-gateway"
    );
    Ok((name, address))
}

/// Reads text as editors and PowerShell write it, perhaps with a byte order mark or in UTF-16.
pub fn read_text(from: impl Read) -> io::Result<String> {
    const BYTES_MAX: u64 = 16 << 20;
    let mut bytes = Vec::new();
    if from.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(shoal_api_types::text::decode(bytes)?)
}

/// Resolves a path against this client's directory, which the daemon does not know.
pub fn absolute(path: &str) -> Result<String> {
    let full = std::path::absolute(path).with_context(|| format!("could not resolve {path}"))?;
    let mut clean = PathBuf::new();
    for part in full.components() {
        if part == Component::ParentDir {
            clean.pop();
        } else {
            clean.push(part);
        }
    }
    Ok(clean.display().to_string())
}

/// `--mount type=bind,src=/a,dst=/b,readonly` → the API's `Mount`.
pub fn mount(spec: &str) -> Result<Json> {
    let mut mount = json!({"Type": "volume"});
    for field in csv(spec)? {
        let (key, value) = field.split_once('=').unwrap_or((&field, "true"));
        let invalid = || format!("invalid value for {key}: {value}");
        let boolean = || match value {
            "yes" | "on" => Ok(json!(true)),
            "no" | "off" | "" => Ok(json!(false)),
            _ => parse_bool(value).map(Json::from).with_context(invalid),
        };
        let (inner_key, inner_value) = value.split_once('=').unwrap_or((value, ""));
        match key.to_lowercase().as_str() {
            "source" | "src" | "target" | "dst" | "destination" if !field.contains('=') => {
                bail!("{key} needs a value")
            }
            "readonly" | "ro" if value.is_empty() && is_docker() => bail!("{}", invalid()),
            "type" => mount["Type"] = value.to_lowercase().into(),
            "source" | "src" if value.starts_with('.') => mount["Source"] = absolute(value)?.into(),
            "source" | "src" => mount["Source"] = value.into(),
            "target" | "dst" | "destination" => mount["Target"] = value.into(),
            "readonly" | "ro" => mount["ReadOnly"] = boolean()?,
            "consistency" => mount["Consistency"] = value.to_lowercase().into(),
            "bind-propagation" => mount["BindOptions"]["Propagation"] = value.to_lowercase().into(),
            "bind-nonrecursive" => mount["BindOptions"]["NonRecursive"] = boolean()?,
            "bind-create-src" => mount["BindOptions"]["CreateMountpoint"] = boolean()?,
            "bind-recursive" => match value {
                "enabled" => {}
                "disabled" => mount["BindOptions"]["NonRecursive"] = true.into(),
                "writable" => mount["BindOptions"]["ReadOnlyNonRecursive"] = true.into(),
                "readonly" => mount["BindOptions"]["ReadOnlyForceRecursive"] = true.into(),
                _ => bail!("{}: use enabled, disabled, writable or readonly", invalid()),
            },
            "volume-nocopy" => mount["VolumeOptions"]["NoCopy"] = boolean()?,
            "volume-label" => mount["VolumeOptions"]["Labels"][inner_key] = inner_value.into(),
            "volume-driver" => mount["VolumeOptions"]["DriverConfig"]["Name"] = value.into(),
            "volume-opt" => mount["VolumeOptions"]["DriverConfig"]["Options"][inner_key] = inner_value.into(),
            "volume-subpath" => mount["VolumeOptions"]["Subpath"] = value.into(),
            "image-subpath" => mount["ImageOptions"]["Subpath"] = value.into(),
            "tmpfs-size" => mount["TmpfsOptions"]["SizeBytes"] = bytes_of(value)?.into(),
            "tmpfs-mode" => {
                mount["TmpfsOptions"]["Mode"] = u32::from_str_radix(value, 8).with_context(invalid)?.into()
            }
            _ => bail!("unexpected key '{key}' in '{field}'"),
        }
    }
    ensure!(
        mount["Target"].as_str().is_some_and(|target| !target.is_empty()),
        "invalid argument {spec:?} for \"--mount\" flag: target is required"
    );
    Ok(mount)
}

/// Keeps the last `NAME=VALUE` of each name.
pub fn last_of_each_name(mut pairs: Vec<String>) -> Vec<String> {
    let mut seen = std::collections::HashSet::new();
    pairs.reverse();
    pairs.retain(|pair| seen.insert(pair.split('=').next().map(str::to_owned)));
    pairs.reverse();
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_keep_separators() {
        assert_eq!(csv(r#"a,"b=c,""d""","#).unwrap(), ["a", "b=c,\"d\"", ""]);
        assert_eq!(
            words(r#" sh -c 'a \b' "" c\ d"#).unwrap(),
            ["sh", "-c", "a \\b", "", "c d"]
        );
        assert!(csv("\"a").is_err() && words("'a").is_err() && words("a\\").is_err());
    }

    #[test]
    fn a_mistyped_mount_is_refused() {
        for bad in [
            "type=bind",
            "dst=/x,what=1",
            "dst=/x,ro=ture",
            "dst=/x,bind-recursive",
        ] {
            assert!(mount(bad).is_err(), "{bad}");
        }
    }
}
