//! Finds the tables of cluster networks in a saved `nft list ruleset`. They name interfaces that do not exist at boot, and
//! nft loads all of a file or nothing.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};

const FILES: [&str; 3] = [
    "/etc/nftables.conf",
    "/etc/sysconfig/nftables.conf",
    "/etc/nftables.nft",
];
const FILE_BYTES_MAX: u64 = 4 << 20;

/// A warning for each file of the host's firewall that cannot be loaded for that reason.
pub fn unloadable_rulesets() -> Vec<String> {
    let warning = |path: &str| {
        let reader = BufReader::new(File::open(path).ok()?.take(FILE_BYTES_MAX));
        let mut lines = reader.lines().map_while(Result::ok);
        lines.any(|line| begins_cluster_table(&line)).then(|| {
            format!(
                "{path} has a copy of Shoal's tables, so none of its firewall rules will load at boot; fix: on that host, run \
                 `sed -i '/^table [a-z]* shoal-[0-9a-f]\\{{8\\}}/,/^}}/d' {path}`"
            )
        })
    };
    FILES.into_iter().filter_map(warning).collect()
}

fn begins_cluster_table(line: &str) -> bool {
    line.starts_with("table ")
        && line.contains(" shoal-")
        && ["-ingress {", "-sealed {", "-short {"]
            .iter()
            .any(|end| line.ends_with(end))
}
