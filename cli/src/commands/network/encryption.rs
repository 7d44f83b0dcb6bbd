//! The cluster's `--encrypt` flag.

use crate::parse::{given, on, switch};
use clap::{Arg, ArgMatches};
use serde_json::{Value as Json, json};
use shoal_api_types::labels::ENCRYPT;

pub fn cluster_arg() -> Arg {
    switch(
        "encrypt",
        "Encrypt all overlay networks between nodes, including ingress; needs 4790/udp (=false turns it off)",
    )
}

/// Writes the flag into a swarm's spec. Returns whether that turns encryption on.
pub fn apply(m: &ArgMatches, spec: &mut Json) -> bool {
    if !given(m, "encrypt") {
        return false;
    }
    let before = std::mem::replace(&mut spec["Labels"][ENCRYPT], json!(on(m, "encrypt").to_string()));
    on(m, "encrypt") && before != "true"
}
