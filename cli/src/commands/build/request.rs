//! The flags of `build`, and the query that they become.

use super::context::Context;
use crate::commands::image::with_query;
use crate::commands::parse::*;
use crate::format::bytes_of;
use crate::settings;
use anyhow::{Result, bail};
use clap::{ArgMatches, Command};
use serde_json::json;

const EXAMPLES: &str = "\
Examples:
  shoal build -t web .                        build the Dockerfile in this directory
  shoal build -t web --explain .              build, and explain why each step ran
  shoal build -t reg.example/web --push .     build, and push the image
  shoal build https://git.example/web.git     build from a Git repository

For --secret, --ssh, --output, --build-context, --cache-to or several platforms, use `docker build`, which shares the same cache.";

/// These need a client that the daemon can call back.
const OF_BUILDX: [&str; 5] = ["secret", "ssh", "output", "build-context", "cache-to"];

/// Flag and parameter of the query.
const TEXTS: [(&str, &str); 6] = [
    ("tag", "t"),
    ("target", "target"),
    ("network", "networkmode"),
    ("add-host", "extrahosts"),
    ("cpuset-cpus", "cpusetcpus"),
    ("cgroup-parent", "cgroupparent"),
];
const SIZES: [(&str, &str); 2] = [("memory", "memory"), ("shm-size", "shmsize")];
const NUMBERS: [(&str, &str); 3] = [
    ("cpu-shares", "cpushares"),
    ("cpu-period", "cpuperiod"),
    ("cpu-quota", "cpuquota"),
];
const SWITCHES: [(&str, &str); 2] = [("no-cache", "nocache"), ("pull", "pull")];

pub fn args(command: Command) -> Command {
    name(command, "PATH|URL|-")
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
            one(
                "platform",
                "string",
                "Build for this platform, such as linux/arm64",
            ),
            many("label", "Give the image a label (KEY=VALUE)"),
            switch("no-cache", "Run every step, ignoring the build cache"),
            many("cache-from", "Also use this image as a build cache"),
            switch("pull", "Check the registry for newer base images"),
            switch("push", "Push each tag after the build"),
            one("iidfile", "string", "Write the image's ID to this file"),
            one(
                "progress",
                "string",
                "Style of the progress display; 'plain' prints the full output of each step",
            )
            .value_parser(["auto", "tty", "plain"]),
            switch("quiet", "Print only the image's ID").short('q'),
        ])
        .args(
            [
                one(
                    "network",
                    "string",
                    "Network of RUN steps: none, host or a network's name",
                ),
                many("add-host", "Add a line to /etc/hosts (NAME:ADDRESS)"),
                one("memory", "bytes", "Memory limit of RUN steps, such as 2g").short('m'),
                one("shm-size", "bytes", "Size of /dev/shm, such as 256m"),
                one("cpu-shares", "int", "CPU weight of RUN steps"),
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
        )
        .args(OF_BUILDX.map(|flag| many(flag, "").hide(true)))
        .mut_arg("output", |arg| arg.short('o'))
}

/// Refuses what cannot be done before any file is read.
pub fn check(m: &ArgMatches) -> Result<()> {
    if let Some(flag) = OF_BUILDX.iter().find(|flag| m.contains_id(flag)) {
        bail!("shoal build has no --{flag}: use `docker build` for this, it has the same cache");
    }
    if text(m, "platform").is_some_and(|platforms| platforms.contains(',')) {
        bail!("shoal build takes one platform: use `docker build` for several, it has the same cache");
    }
    if on(m, "push") && !m.contains_id("tag") {
        bail!("--push needs a name for the image: add --tag REGISTRY/NAME");
    }
    Ok(())
}

pub fn path(m: &ArgMatches, context: &Context, daemon: &str) -> Result<String> {
    let mut arguments = environment(&list(m, "build-arg"));
    arguments.extend(settings::proxies(daemon, &arguments));
    let mut query = vec![
        ("version", "2".to_owned()),
        ("dockerfile", context.dockerfile_name().to_owned()),
        ("remote", context.url().to_owned()),
        ("platform", settings::platform(text(m, "platform"))),
        ("buildargs", json!(pairs(&arguments)).to_string()),
        ("labels", json!(pairs(&list(m, "label"))).to_string()),
        ("cachefrom", json!(list(m, "cache-from")).to_string()),
    ];
    for (flag, key) in TEXTS {
        query.extend(list(m, flag).into_iter().map(|value| (key, value)));
    }
    for (flag, key) in SIZES {
        query.extend(
            text(m, flag)
                .map(bytes_of)
                .transpose()?
                .map(|n| (key, n.to_string())),
        );
    }
    for (flag, key) in NUMBERS {
        query.extend(number::<i64>(m, flag)?.map(|n| (key, n.to_string())));
    }
    for (flag, key) in SWITCHES {
        query.extend(on(m, flag).then(|| (key, "1".to_owned())));
    }
    let query: Vec<_> = query
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .collect();
    Ok(with_query("/build", &query))
}
