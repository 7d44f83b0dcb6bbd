//! Tables of requests and their verdicts.

mod building;
mod data;
mod deploying;
mod granting;
mod manual;
mod marked;
mod operating;
mod reading;
mod redacting;
mod routing;

use serde_json::Value;
use shoal_api_types::access::{Grant, Role};

fn grant(role: Role, stacks: &[&str]) -> Grant {
    Grant {
        role,
        stacks: stacks.iter().map(|stack| (*stack).to_owned()).collect(),
        ..Grant::default()
    }
}

fn typed<T: serde::de::DeserializeOwned>(json: Value) -> T {
    shoal_api_types::decode(json.to_string().as_bytes()).unwrap()
}

/// `base` with the fields of `patch`, at any depth.
fn patched(mut base: Value, patch: Value) -> Value {
    match patch {
        Value::Object(fields) if base.is_object() => {
            for (name, value) in fields {
                base[&name] = patched(base[&name].take(), value);
            }
            base
        }
        other => other,
    }
}

/// Asserts a refusal whose reason contains `expected`, or success if that is empty.
#[track_caller]
fn assert_verdict<T>(verdict: crate::Verdict<T>, expected: &str, case: &Value) {
    match verdict {
        Ok(_) => assert_eq!(expected, "", "allowed: {case}"),
        Err(crate::Denied(reason)) => {
            assert!(
                !expected.is_empty() && reason.contains(expected),
                "{reason}: {case}"
            );
        }
    }
}
