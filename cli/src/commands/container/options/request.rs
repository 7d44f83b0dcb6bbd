//! The request: what it says of the container itself.

use super::{args::OPTIONS, health::health, host::host_config, networks::endpoints, ports::expand};
use crate::commands::options::apply;
use crate::commands::values::{absolute, last_of_each_name};
use crate::parse::*;
use crate::stand_in::is_docker;
use anyhow::{Context, Result, bail};
use clap::ArgMatches;
use serde_json::{Map, Value as Json, json};

/// The body of `POST /containers/create`. `attach` is whether the client stays attached (a foreground run).
pub fn request(m: &ArgMatches, attach: bool) -> Result<Json> {
    let mut body = json!({"Image": required(m, "image")?, "HostConfig": {}});
    apply(m, OPTIONS, &mut body)?;
    let command = container_command(m);
    if !command.is_empty() {
        body["Cmd"] = json!(command);
    }
    if let Some(entrypoint) = text(m, "entrypoint") {
        // An empty one resets the image's.
        body["Entrypoint"] = json!([entrypoint]);
    }
    body["Env"] = json!([env_files(m)?, last_of_each_name(env_flags(m))].concat());
    let mut labels = file_lines(m, "label-file")?;
    labels.retain(|line| line.contains('=') || !is_docker());
    body["Labels"] = Json::Object(pairs(&[labels, list(m, "label")].concat()));
    let wanted = streams(m, attach)?;
    body["AttachStdin"] = Json::from(wanted.stdin);
    body["AttachStdout"] = Json::from(wanted.stdout);
    body["AttachStderr"] = Json::from(wanted.stderr);
    body["StdinOnce"] = Json::from(wanted.stdin && on(m, "interactive"));
    health(m, &mut body)?;
    let (mut exposed, mut bindings) = (Map::new(), Map::new());
    for spec in list(m, "expose") {
        for (port, _, _) in expand(&spec)? {
            exposed.insert(port, json!({}));
        }
    }
    for spec in list(m, "publish") {
        for (container, ip, host) in expand(&spec)? {
            exposed.insert(container.clone(), json!({}));
            let entry = bindings.entry(container).or_insert_with(|| json!([]));
            if let Json::Array(all) = entry {
                all.push(json!({"HostIp": ip, "HostPort": host}));
            }
        }
    }
    let mut volumes = Map::new();
    let mut binds = Vec::new();
    for volume in list(m, "volume") {
        if volume.contains(':') {
            let bind = absolute_bind(&volume)?;
            if !binds.contains(&bind) {
                binds.push(bind);
            }
        } else {
            volumes.insert(volume, json!({}));
        }
    }
    body["ExposedPorts"] = Json::Object(exposed);
    body["Volumes"] = Json::Object(volumes);
    body["HostConfig"]["Binds"] = json!(binds);
    body["HostConfig"]["PortBindings"] = Json::Object(bindings);
    host_config(m, &mut body["HostConfig"])?;
    let endpoints = endpoints(m)?;
    if !endpoints.is_empty() {
        body["NetworkingConfig"] = json!({"EndpointsConfig": endpoints});
    }
    Ok(body)
}

/// Which of the process's streams the client takes.
#[derive(Clone, Copy)]
pub struct Streams {
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
}

impl Streams {
    pub fn outputs_and(stdin: bool) -> Streams {
        Streams {
            stdin,
            stdout: true,
            stderr: true,
        }
    }
}

/// `--attach` names them; without it a foreground run takes what there is.
pub fn streams(m: &ArgMatches, attach: bool) -> Result<Streams> {
    let named = list(m, "attach");
    if named.is_empty() {
        return Ok(Streams {
            stdin: attach && on(m, "interactive"),
            stdout: attach,
            stderr: attach,
        });
    }
    let mut streams = Streams {
        stdin: attach && on(m, "interactive"),
        stdout: false,
        stderr: false,
    };
    for name in named {
        match name.to_lowercase().as_str() {
            "stdin" => streams.stdin = true,
            "stdout" => streams.stdout = true,
            "stderr" => streams.stderr = true,
            _ => bail!(
                "invalid argument {name:?} for \"-a, --attach\" flag: valid streams are STDIN, STDOUT and STDERR"
            ),
        }
    }
    Ok(streams)
}

fn file_lines(m: &ArgMatches, flag: &str) -> Result<Vec<String>> {
    let files = list(m, flag)
        .iter()
        .map(|file| lines_of(file))
        .collect::<Result<Vec<_>>>()?;
    Ok(files.concat())
}

pub fn env_files(m: &ArgMatches) -> Result<Vec<String>> {
    Ok(environment(&file_lines(m, "env-file")?))
}

/// The files come first, so that `--env` wins.
pub fn env_of(m: &ArgMatches) -> Result<Vec<String>> {
    Ok([env_files(m)?, env_flags(m)].concat())
}

/// A relative source is relative to our own folder, not the daemon's.
fn absolute_bind(spec: &str) -> Result<String> {
    if let Some((source, rest)) = spec.split_once(':')
        && source.starts_with('.')
    {
        return Ok(format!("{}:{rest}", absolute(source)?));
    }
    Ok(spec.to_owned())
}

fn lines_of(path: &str) -> Result<Vec<String>> {
    let bytes = std::fs::read(path).with_context(|| format!("open {path}"))?;
    let text = shoal_api_types::text::decode(bytes).with_context(|| format!("invalid file ({path})"))?;
    variables(&text).with_context(|| format!("invalid file ({path})"))
}

/// Spaces at a line's end belong to the value.
fn variables(text: &str) -> Result<Vec<String>> {
    let lines = text.lines().map(str::trim_start);
    lines
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(|line| {
            let name = line.split_once('=').map_or(line, |(name, _)| name);
            if name.is_empty() {
                bail!("no variable name on line '{line}'");
            }
            if name.contains(char::is_whitespace) {
                bail!("variable '{name}' contains whitespaces");
            }
            Ok(line.to_owned())
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::variables;

    #[test]
    fn files_of_variables_are_read_as_docker_reads_them() {
        let read = variables("# who\r\n  A=1 \r\n\r\nB\r\nC=x=y#z").unwrap();
        assert_eq!(read, ["A=1 ", "B", "C=x=y#z"]);
        for (bad, why) in [
            ("A B=1", "'A B' contains whitespaces"),
            ("=1", "no variable name"),
        ] {
            assert!(variables(bad).unwrap_err().to_string().contains(why));
        }
    }
}
