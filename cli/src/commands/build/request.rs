//! The flags of `build`, and the query that they become.

use super::context::Context;
use crate::commands::container::options::ulimit;
use crate::commands::image::args::with_query;
use crate::commands::options::{self, Opt, Takes::*, opt};
use crate::format::bytes_of;
use crate::parse::*;
use crate::settings;
use anyhow::{Result, bail};
use clap::{ArgMatches, Command};
use serde_json::json;

const EXAMPLES: &str = "\
Examples:
  shoal build -t web .                        # build the Dockerfile in this directory
  shoal build -t web --explain .              # build, and explain why each step ran
  shoal build -t reg.example/web --push .     # build, and push the image
  shoal build https://git.example/web.git     # build from a Git repository
  shoal build --secret id=npm,src=.npmrc .    # offer a file to RUN --mount=type=secret,id=npm
  shoal build --target binaries -o dist .     # write a stage's files to the directory dist";

pub const PUSH_NEEDS_TAG: &str = "--push needs a name for the image: add --tag REGISTRY/NAME";

/// These need BuildKit's protocol.
#[rustfmt::skip]
const SESSION_OPTIONS: &[Opt] = &[
    opt("secret", List, "", "Secret for RUN --mount=type=secret (id=NAME,src=FILE or id=NAME,env=VARIABLE)"),
    opt("ssh", List, "", "SSH agent or keys for RUN --mount=type=ssh (default, or ID=SOCKET or ID=KEY_FILE)"),
    opt("build-context", List, "", "Another context for FROM and COPY --from (NAME=DIRECTORY, URL, docker-image://IMAGE or oci-layout://DIRECTORY)"),
    opt("output o", List, "", "Where the result goes: DIRECTORY, or type=local|tar|oci|docker,dest=PATH, or type=image|registry"),
    opt("cache-to", List, "", "Export the build cache (IMAGE, type=inline or type=local,dest=DIRECTORY)"),
    opt("no-cache-filter", List, "", "Run the steps of this stage, ignoring the build cache"),
    opt("allow", List, "", "Let steps use network.host, security.insecure or device, if the daemon permits it"),
    opt("annotation", List, "", "Give the image an OCI annotation ([LEVEL:]KEY=VALUE)"),
    opt("attest", List, "", "Attach an attestation (type=provenance,mode=max)"),
    opt("provenance", Text, "", "Attach SLSA provenance: true, false or mode=max"),
    opt("sbom", Text, "", "Only 'false' is supported: scan the finished image instead"),
    opt("metadata-file", Text, "", "Write the result's digests and names to this file, as JSON"),
];

/// Flag and parameter of the query.
const TEXTS: [(&str, &str); 7] = [
    ("cpuset-mems", "cpusetmems"),
    ("tag", "t"),
    ("target", "target"),
    ("network", "networkmode"),
    ("add-host", "extrahosts"),
    ("cpuset-cpus", "cpusetcpus"),
    ("cgroup-parent", "cgroupparent"),
];
const SIZES: [(&str, &str); 3] = [
    ("memory", "memory"),
    ("memory-swap", "memswap"),
    ("shm-size", "shmsize"),
];
const NUMBERS: [(&str, &str); 3] = [
    ("cpu-shares", "cpushares"),
    ("cpu-period", "cpuperiod"),
    ("cpu-quota", "cpuquota"),
];
const SWITCHES: [(&str, &str); 3] = [("squash", "squash"), ("no-cache", "nocache"), ("pull", "pull")];

pub fn args(command: Command) -> Command {
    let command = name(command, "PATH|URL|-")
        .after_help(EXAMPLES)
        .args([
            many("tag", "Name the image (name:tag)").short('t'),
            one(
                "file",
                "string",
                "Dockerfile to use (default: PATH/Dockerfile; - for standard input)",
            )
            .short('f'),
            switch(
                "explain",
                "After the build, show why each step ran instead of using the cache",
            ),
            many(
                "build-arg",
                "Set an ARG (NAME=VALUE, or NAME to copy it from this shell)",
            ),
            one("target", "string", "Build this stage instead of the last"),
            many(
                "platform",
                "Build for these platforms, such as linux/amd64,linux/arm64",
            ),
            many("label", "Give the image a label (KEY=VALUE)"),
            switch("no-cache", "Run every step, ignoring the build cache"),
            many(
                "cache-from",
                "Also use this build cache (IMAGE or type=local,src=DIRECTORY)",
            ),
            switch("pull", "Check the registry for newer base images"),
            switch("push", "Push each tag after the build"),
            one("iidfile", "string", "Write the image's ID to this file"),
            one(
                "progress",
                "string",
                "Style of the progress display; 'plain' prints the full output of each step",
            )
            .value_parser(["auto", "tty", "plain", "quiet", "none", "rawjson"]),
            switch("check", "Report mistakes in the Dockerfile instead of building"),
            one(
                "call",
                "string",
                "Instead of building, print: check, outline (arguments and secrets) or targets",
            ),
            switch(
                "load",
                "Also store the image on the node when --output sends it elsewhere",
            ),
            switch("squash", "Merge the new layers into one"),
            switch("compress", "Send a directory compressed with gzip"),
            one("builder", "string", "").hide(true),
            one("isolation", "string", "").hide(true),
            switch("quiet", "Print only the image's ID").short('q'),
        ])
        .args(
            [
                one(
                    "network",
                    "string",
                    "Network of RUN steps: none, host or a network's name",
                ),
                many("add-host", "Add a line to /etc/hosts (NAME:ADDRESS)").value_delimiter(','),
                one("memory", "bytes", "Memory limit of RUN steps, such as 2g").short('m'),
                one("shm-size", "bytes", "Size of /dev/shm, such as 256m"),
                one("cpu-shares", "int", "CPU weight of RUN steps").short('c'),
                one(
                    "memory-swap",
                    "bytes",
                    "Limit on memory plus swap (-1 for unlimited swap)",
                ),
                one(
                    "cpuset-mems",
                    "string",
                    "NUMA nodes to allocate memory from, such as 0,1",
                ),
                many("ulimit", "Resource limit (nofile=SOFT[:HARD])"),
                one("cpu-period", "int", "Period of the CPU quota, in microseconds"),
                one(
                    "cpu-quota",
                    "int",
                    "CPU time allowed in each --cpu-period, in microseconds",
                ),
                one("cpuset-cpus", "string", "CPUs to run on, such as 0-3,8"),
                one("cgroup-parent", "string", "Parent cgroup of RUN steps"),
            ]
            .map(|arg| arg.help_heading("For each RUN")),
        );
    options::args(command, SESSION_OPTIONS)
}

pub fn platforms(m: &ArgMatches) -> String {
    settings::platform(
        m.contains_id("platform")
            .then(|| list(m, "platform").join(","))
            .as_deref(),
    )
}

/// The query about the Dockerfile that replaces the build.
pub fn call(m: &ArgMatches) -> Option<&str> {
    text(m, "call")
        .filter(|call| *call != "build")
        .or(on(m, "check").then_some("check"))
}

/// A given flag that `POST /build` cannot carry.
pub fn session_flag(m: &ArgMatches) -> Option<&'static str> {
    let mut flags = SESSION_OPTIONS.iter().map(|option| spelled(option.name).0);
    flags
        .find(|flag| m.contains_id(flag))
        .or(platforms(m).contains(',').then_some("platform"))
        .or(list(m, "cache-from")
            .concat()
            .contains(['=', ','])
            .then_some("cache-from"))
}

/// Refuses what cannot be done before any file is read.
pub fn check(m: &ArgMatches) -> Result<()> {
    for (flag, why) in [
        (
            "builder",
            "the connected node builds; select it with --host or --context",
        ),
        ("isolation", "Linux has only 'default'"),
    ] {
        if let Some(value) = text(m, flag).filter(|value| !matches!(*value, "" | "default")) {
            bail!("--{flag} {value} is not supported: {why}");
        }
    }
    match session_flag(m) {
        Some(flag) if on(m, "squash") => {
            bail!("--squash cannot be used with --{flag}: use a multi-stage build")
        }
        Some(flag) if on(m, "compress") => {
            warn_ignored("compress", &format!("with --{flag}, only changed files are sent"))
        }
        None if on(m, "push") && !m.contains_id("tag") => bail!(PUSH_NEEDS_TAG),
        _ => {}
    }
    Ok(())
}

pub fn arguments(m: &ArgMatches, daemon: &str) -> Vec<String> {
    let mut arguments = environment(&list(m, "build-arg"));
    arguments.extend(settings::proxies(daemon, &arguments));
    arguments
}

/// The numeric limits of RUN steps, by their names in the query.
pub fn limits(m: &ArgMatches) -> Result<Vec<(&'static str, String)>> {
    let mut limits = Vec::new();
    for (flag, key) in SIZES {
        let bytes = text(m, flag).map(|size| {
            if key == "memswap" && size == "-1" {
                Ok(-1)
            } else {
                bytes_of(size)
            }
        });
        limits.extend(bytes.transpose()?.map(|n| (key, n.to_string())));
    }
    for (flag, key) in NUMBERS {
        limits.extend(number::<i64>(m, flag)?.map(|n| (key, n.to_string())));
    }
    Ok(limits)
}

pub fn path(m: &ArgMatches, context: &Context, daemon: &str) -> Result<String> {
    let mut query = vec![
        ("version", "2".to_owned()),
        ("dockerfile", context.dockerfile_name().to_owned()),
        ("remote", context.url().to_owned()),
        ("platform", platforms(m)),
        ("ulimits", json!(parsed(m, "ulimit", ulimit)?).to_string()),
        ("buildargs", json!(pairs(&arguments(m, daemon))).to_string()),
        ("labels", json!(pairs(&list(m, "label"))).to_string()),
        ("cachefrom", json!(list(m, "cache-from")).to_string()),
    ];
    for (flag, key) in TEXTS {
        query.extend(list(m, flag).into_iter().map(|value| (key, value)));
    }
    query.extend(limits(m)?);
    for (flag, key) in SWITCHES {
        query.extend(on(m, flag).then(|| (key, "1".to_owned())));
    }
    let query: Vec<_> = query
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .collect();
    Ok(with_query("/build", &query))
}
