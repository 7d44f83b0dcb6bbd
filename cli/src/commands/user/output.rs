//! Output that the user commands share.

use shoal_api_types::access::Grant;

pub fn warn(warnings: &[String]) {
    for warning in warnings {
        eprintln!("WARNING: {warning}");
    }
}

/// `operator of shop, blog-*, with exec`.
pub fn describe(grant: &Grant) -> String {
    let of = if grant.stacks.is_empty() { "" } else { " of " };
    let exec = if grant.exec { ", with exec" } else { "" };
    let build = if grant.build { ", with builds" } else { "" };
    let domains = match grant.domains.as_slice() {
        [] => String::new(),
        all => format!(", for {}", all.join(", ")),
    };
    let granted = |kind: &str, all: &[String]| match all {
        [] => String::new(),
        all => format!(", with {kind} {}", all.join(" ")),
    };
    let (ports, folders) = (granted("ports", &grant.ports), granted("folders", &grant.folders));
    format!(
        "{}{of}{}{exec}{build}{domains}{ports}{folders}",
        grant.role,
        grant.stacks.join(", ")
    )
}
