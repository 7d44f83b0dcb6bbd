//! Compares `shoal` with the docker CLI (`DOCKER`) and buildx (`SHOAL_TEST_BUILDX`): their flags, and the requests that the
//! command lines of `cases.txt` send to a mock daemon.

mod canonical;
mod flags;
pub mod mock;

use flags::{docker_flags, flag_name};
use mock::{Mock, docker, shoal};
use serde_json::Value as Json;

struct Case {
    kind: String,
    /// Such as `service create`.
    command: String,
    args: Vec<String>,
}

impl Case {
    fn line(&self) -> Vec<&str> {
        self.command
            .split(' ')
            .chain(self.args.iter().map(String::as_str))
            .collect()
    }
}

fn cases() -> Vec<Case> {
    let text = include_str!("cases.txt").replace("\n  ", " ");
    let parse = |line: &str| {
        let (head, args) = line.split_once(':').unwrap();
        let (kind, command) = head.split_once(' ').unwrap();
        let args = args
            .split_whitespace()
            .map(|word| word.replace('~', " "))
            .collect();
        Case {
            kind: kind.into(),
            command: command.into(),
            args,
        }
    };
    text.lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(parse)
        .collect()
}

fn differences(at: &str, theirs: &Json, ours: &Json) -> Vec<String> {
    match (theirs, ours) {
        _ if theirs == ours => Vec::new(),
        (Json::Object(a), Json::Object(b)) => {
            let keys = a.keys().chain(b.keys().filter(|key| !a.contains_key(*key)));
            keys.flat_map(|key| differences(&format!("{at} {key}"), &theirs[key], &ours[key]))
                .collect()
        }
        _ => vec![format!(" {at}: docker {theirs}, shoal {ours}")],
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs the docker CLI")]
fn both_programs_send_the_same_requests() {
    let mock = Mock::start();
    let mut report = Vec::new();
    for mut case in cases().into_iter().filter(|case| case.kind == "same") {
        // Each version of the docker CLI lacks some flags of the others.
        let known = docker_flags(&mock, &case.command).expect(&case.command);
        case.args
            .retain(|word| flag_name(word).is_none_or(|name| known.iter().any(|flag| flag.long == name)));
        let [theirs, ours] = [docker(), shoal()].map(|program| mock.run(&program, &case.line()));
        let [expected, actual] = canonical::comparable(&theirs.requests, &ours.requests);
        let found = differences("", &expected, &actual);
        if !found.is_empty() || theirs.requests.is_empty() {
            report.push(format!(
                "{:.100}\n  errors: docker {:?}, shoal {:?}",
                case.line().join(" "),
                theirs.stderr,
                ours.stderr
            ));
            report.extend(found);
        }
    }
    assert!(report.is_empty(), "{}", report.join("\n"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs the docker CLI")]
fn flags_that_cannot_apply_are_refused_by_name() {
    let mock = Mock::start();
    for case in cases().iter().filter(|case| case.kind == "refused") {
        for name in case.args.iter().filter_map(|word| flag_name(word)) {
            let mut line = case.line();
            line.retain(|word| flag_name(word).is_none_or(|other| other == name));
            let ran = mock.run(&shoal(), &line);
            assert!(
                ran.code == Some(1) && ran.stderr.contains(&format!("--{name}")),
                "{line:?}: {}",
                ran.stderr
            );
            assert!(
                ran.requests.iter().all(|request| request.method == "GET"),
                "{line:?}"
            );
        }
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs the docker CLI")]
fn flags_without_effect_are_accepted_with_a_warning() {
    let mock = Mock::start();
    for case in cases().iter().filter(|case| case.kind == "warned") {
        let ran = mock.run(&shoal(), &case.line());
        assert_eq!(ran.code, Some(0), "{}: {}", case.command, ran.stderr);
        for name in case
            .args
            .iter()
            .filter_map(|word| flag_name(word))
            .filter(|name| *name != "tree")
        {
            assert!(
                ran.stderr.contains(&format!("WARNING: --{name} ")),
                "{} --{name}: {}",
                case.command,
                ran.stderr
            );
        }
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs the docker CLI")]
fn service_logs_have_dockers_prefixes_on_request() {
    let mock = Mock::start();
    for flags in [
        "--raw=false",
        "--raw",
        "--no-resolve",
        "--no-task-ids -t",
        "--no-trunc --details",
    ] {
        let line: Vec<&str> = ["service", "logs", "web"]
            .into_iter()
            .chain(flags.split(' '))
            .collect();
        let [theirs, ours] = [docker(), shoal()].map(|program| mock.run(&program, &line));
        assert!(
            theirs.stdout.ends_with("to stdout\n"),
            "{flags}: {}",
            theirs.stderr
        );
        assert_eq!(
            (ours.stdout, ours.stderr),
            (theirs.stdout, theirs.stderr),
            "{flags}"
        );
    }
    assert_eq!(
        mock.run(&shoal(), &["service", "logs", "web"]).stdout,
        "to stdout\n"
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs the docker CLI")]
fn summaries_and_exact_sizes_are_printed() {
    let mock = Mock::start();
    for (line, expected) in [
        ("config inspect --pretty x", "content\n"),
        ("secret inspect --pretty x", "Name:"),
        (
            "history -H=false --format {{.CreatedSince}},{{.Size}} x",
            "2023-11-14T22:13:20Z,1234567\n",
        ),
    ] {
        let ran = mock.run(&shoal(), &line.split(' ').collect::<Vec<_>>());
        assert!(
            ran.stdout.contains(expected),
            "{line}: {}{}",
            ran.stdout,
            ran.stderr
        );
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs the docker CLI")]
fn flags_after_the_image_keep_their_released_meaning() {
    let mock = Mock::start();
    for (rest, name, args) in [
        ("--name web sleep -d", "web", "sleep -d"),
        ("-- --name web", "", "--name web"),
        ("--config /etc/app.yml", "", "--config /etc/app.yml"),
        ("--host 0.0.0.0", "", "--host 0.0.0.0"),
        ("--port 80 --name web", "", "--port 80 --name web"),
    ] {
        let line = format!("service create -d r.test/i:a {rest}");
        let ran = mock.run(&shoal(), &line.split(' ').collect::<Vec<_>>());
        let spec: Json = serde_json::from_slice(&ran.requests.last().expect(&ran.stderr).body).unwrap();
        assert_eq!(spec["Name"], name, "{rest}");
        assert_eq!(
            spec["TaskTemplate"]["ContainerSpec"]["Args"],
            Json::from_iter(args.split(' '))
        );
        assert_eq!(
            ran.stderr.contains("--name follows the image"),
            !name.is_empty(),
            "{rest}"
        );
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs the docker CLI")]
fn an_entrypoint_or_a_foreign_value_gives_flags_to_the_container() {
    let mock = Mock::start();
    for (line, command) in [
        (
            "create r.test/i:a -c max_connections=200",
            "-c max_connections=200",
        ),
        ("create --entrypoint sh r.test/i:a -c 8", "-c 8"),
        ("create r.test/i:a -c 8 sh", "sh"),
    ] {
        let ran = mock.run(&shoal(), &line.split(' ').collect::<Vec<_>>());
        let body: Json = serde_json::from_slice(&ran.requests.last().expect(&ran.stderr).body).unwrap();
        assert_eq!(body["Cmd"], Json::from_iter(command.split(' ')), "{line}");
    }
}
