//! `RUN --device=vendor.com/class=name`: which CDI devices a step gets.

use crate::error::Error;
use crate::mount::{boolean, fields};
use std::collections::BTreeSet;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Device {
    /// `vendor.com/class=name`; `=*` is all devices of the class, and the class alone is its first device.
    pub name: String,
    /// The step fails if the host has no such device. Otherwise it runs without.
    pub required: bool,
}

impl Device {
    pub(crate) fn parse(text: &str) -> Result<Device, Error> {
        let mut device = Device::default();
        for field in fields(text)? {
            let (key, value) = field.split_once('=').unwrap_or((&field, "true"));
            match &*key.to_ascii_lowercase() {
                "required" => {
                    let invalid = || Error::new(format!("invalid value for required: {value}"));
                    device.required = boolean(value).ok_or_else(invalid)?;
                }
                _ if !device.name.is_empty() => {
                    return Err(Error::new(format!("unexpected key '{key}' in '{field}'")));
                }
                "name" => value.clone_into(&mut device.name),
                _ => device.name.clone_from(&field),
            }
        }
        Ok(device)
    }
}

/// The full names of the requested devices among those of the host. `allowed` has the patterns of `--allow device=PATTERN`;
/// an empty one allows all.
pub fn select_devices(
    requested: &[Device],
    available: &BTreeSet<String>,
    allowed: &[String],
) -> Result<Vec<String>, Error> {
    let mut selected = BTreeSet::new();
    for device in requested {
        let found = matching(&device.name, available);
        if found.is_empty() && device.required {
            let name = &device.name;
            return Err(Error::new(format!("required device {name:?} is not registered")));
        }
        selected.extend(found);
    }
    let allows = |pattern: &String, name| pattern.is_empty() || matching(pattern, available).contains(name);
    match selected
        .iter()
        .find(|name| !allowed.iter().any(|pattern| allows(pattern, *name)))
    {
        Some(name) => {
            let error = Error::new(format!("device {name} is requested by the build but not allowed"));
            Err(error.hint("use --allow device"))
        }
        None => Ok(selected.into_iter().cloned().collect()),
    }
}

fn matching<'a>(pattern: &str, available: &'a BTreeSet<String>) -> Vec<&'a String> {
    let (class, name) = pattern.split_once('=').unwrap_or((pattern, ""));
    let of_class = available
        .iter()
        .filter(|full| full.split_once('=').is_some_and(|(own, _)| own == class));
    match name {
        "" => of_class.take(1).collect(),
        "*" => of_class.collect(),
        _ => available.get(pattern).into_iter().collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_gets_only_present_and_allowed_devices() {
        let available = ["v.com/gpu=0", "v.com/gpu=1", "v.com/nic=0"]
            .map(String::from)
            .into();
        let select = |text: &str, allowed: &[&str]| {
            let allowed: Vec<String> = allowed.iter().map(|name| (*name).into()).collect();
            let selected = select_devices(&[Device::parse(text)?], &available, &allowed)?;
            Ok::<_, Error>(selected.join(" "))
        };
        for (text, allowed, want) in [
            ("v.com/gpu=1", &[""][..], "v.com/gpu=1"),
            ("name=v.com/gpu,required", &[""], "v.com/gpu=0"),
            ("v.com/gpu=*", &["v.com/gpu=*"], "v.com/gpu=0 v.com/gpu=1"),
            ("other.com/gpu", &[], ""),
        ] {
            assert_eq!(select(text, allowed).expect(text), want);
        }
        for (text, allowed, why) in [
            ("v.com/gpu=0", &[][..], "not allowed"),
            ("v.com/gpu=*", &["v.com/gpu=0"], "v.com/gpu=1 is requested"),
            ("other.com/gpu,required=true", &[""], "not registered"),
            ("v.com/gpu,other", &[""], "unexpected key"),
        ] {
            assert!(select(text, allowed).expect_err(text).message.contains(why));
        }
    }
}
