//! Specifications as build b149a57 stores them. `released/b149a57.bin` is what that build's types and codec made of
//! `released/requests.json`.

use crate::ServiceSpec;
use crate::codec::{decode, encode};
use serde_json::Value;

const STORED: &[u8] = include_bytes!("../released/b149a57.bin");

fn written_now() -> Vec<u8> {
    let requests: Vec<ServiceSpec> =
        shoal_api_types::decode(include_bytes!("../released/requests.json")).unwrap();
    encode(&requests).unwrap()
}

/// What b149a57 sees of a record. It keeps a container and generic resources as trees. Elsewhere it has typed fields, for
/// which an empty member equals an absent one, and 1 equals 1.0.
fn as_released_reads(tree: &mut Value) {
    match tree {
        Value::Array(items) => items.iter_mut().for_each(as_released_reads),
        Value::Number(number) => *tree = number.as_f64().into(),
        Value::Object(members) => members.retain(|name, member| {
            if !matches!(name.as_str(), "ContainerSpec" | "GenericResources") {
                as_released_reads(member);
            }
            !(member.as_str() == Some("") && name != "Condition" || member.is_null() && name == "Spread")
        }),
        _ => {}
    }
}

/// Tasks are replaced when their template differs from the service's.
#[test]
fn a_request_equals_what_the_released_build_stored() {
    let read = |bytes: &[u8]| decode::<Vec<ServiceSpec>>(bytes).unwrap();
    assert_eq!(read(STORED), read(&written_now()));
}

#[test]
fn the_released_build_sees_no_change_in_our_records() {
    let read = |bytes: &[u8]| {
        let mut tree = decode(bytes).unwrap();
        as_released_reads(&mut tree);
        tree
    };
    assert_eq!(read(&written_now()), read(STORED));
}
