//! Resources that users define: `node-generic-resources` says what this host has, `DOCKER_RESOURCE_…` tells a task what it got.

use shoal_raft_objects::node::GenericResource;
use std::collections::BTreeMap;

/// `gpu=2` is a number of them, `gpu=UUID` one by its name; one kind is either counted or named.
pub fn parse(given: &[String]) -> Result<Vec<GenericResource>, String> {
    let mut found = Vec::new();
    let mut counted: BTreeMap<String, bool> = BTreeMap::new();
    for text in given.iter().flat_map(|text| text.split(',')) {
        let wrong = || format!("incorrect term {text}, missing '=' or malformed expression");
        let (kind, value) = text.split_once('=').ok_or_else(wrong)?;
        let (kind, value) = (kind.trim(), value.trim());
        if kind.is_empty() || value.is_empty() {
            return Err(wrong());
        }
        let number = value.parse::<i64>().ok();
        if number.is_some_and(|number| number < 0) {
            return Err(format!("cannot ask for negative resource {kind}"));
        }
        let before = counted.insert(kind.to_owned(), number.is_some());
        if before.is_some_and(|before| before || number.is_some()) {
            return Err(format!(
                "mixed discrete and named resources in expression '{text}'"
            ));
        }
        let kind = kind.to_owned();
        found.push(match number {
            Some(value) => GenericResource::Discrete { kind, value },
            None => GenericResource::Named {
                kind,
                value: value.to_owned(),
            },
        });
    }
    Ok(found)
}

/// One variable for each kind.
pub fn environment(given: &[GenericResource]) -> Vec<String> {
    let mut kinds: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for generic in given {
        let (kind, value) = match generic {
            GenericResource::Discrete { kind, value } => (kind, value.to_string()),
            GenericResource::Named { kind, value } => (kind, value.clone()),
        };
        kinds.entry(kind).or_default().push(value);
    }
    let variable = |(kind, values): (&str, Vec<String>)| {
        format!("DOCKER_RESOURCE_{}={}", kind.to_uppercase(), values.join(","))
    };
    kinds.into_iter().map(variable).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_host_has_and_a_task_hears_of_it() {
        let parsed = |terms: &[&str]| parse(&terms.iter().map(|t| (*t).to_owned()).collect::<Vec<_>>());
        let found = parsed(&["gpu=a,gpu=b", "ssd=2"]).unwrap();
        assert_eq!(found.len(), 3);
        assert_eq!(
            environment(&found),
            ["DOCKER_RESOURCE_GPU=a,b", "DOCKER_RESOURCE_SSD=2"]
        );
        assert_eq!(parsed(&[]).unwrap(), []);
        for bad in ["gpu", "gpu=", "=2", "gpu=-1", "gpu=a,gpu=2", "gpu=1,gpu=1"] {
            assert!(parsed(&[bad]).is_err(), "{bad}");
        }
    }
}
