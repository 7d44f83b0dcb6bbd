//! `shoal secret …` and `shoal config …`, which differ in little more than their names.

use crate::commands::container::inspect;
use crate::commands::pretty::{self, Row, plain};
use crate::format::{Column, Listing, lists, since_now};
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use clap::{Arg, ArgMatches, Command};
use http::Method;
use serde_json::{Value as Json, json};
use std::io::Read;

/// More than managers take, so that they say what is too large.
const DATA_BYTES_MAX: u64 = 2 << 20;

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["secret", "create"],
            also: &[],
            about: "Store a file, or standard input, as a secret",
            args: |c| {
                create_args(c, "SECRET")
                    .arg(one("driver", "string", "Plugin that supplies the secret's value").short('d'))
                    .arg(Arg::new("file").value_name("file|-"))
            },
            run: |s, m| Box::pin(create(s, m, "/secrets/create")),
        },
        Leaf {
            path: &["secret", "ls"],
            also: &[&["secret", "list"]],
            about: "List secrets",
            args: |c| Listing::untruncated(Listing::args(c)),
            run: |s, m| {
                let columns = &[
                    Column("ID", "ID"),
                    Column("NAME", "Name"),
                    Column("DRIVER", "Driver"),
                    Column("CREATED", "CreatedAt"),
                    Column("UPDATED", "UpdatedAt"),
                ];
                Box::pin(list_all(s, m, "/secrets", &lists::SECRETS, columns))
            },
        },
        Leaf {
            path: &["secret", "inspect"],
            also: &[],
            about: "Print the metadata of secrets as JSON, without their values",
            args: inspect_args,
            run: |s, m| Box::pin(pretty::print(s, m, "secret", SUMMARY)),
        },
        Leaf {
            path: &["secret", "rm"],
            also: &[&["secret", "remove"]],
            about: "Delete secrets",
            args: |c| names(c, "SECRET"),
            run: |s, m| Box::pin(each_path(s, m, Method::DELETE, |id| format!("/secrets/{id}"))),
        },
        Leaf {
            path: &["config", "create"],
            also: &[],
            about: "Store a file, or standard input, as a config",
            args: |c| create_args(c, "CONFIG").arg(positional("file", "file|-")),
            run: |s, m| Box::pin(create(s, m, "/configs/create")),
        },
        Leaf {
            path: &["config", "ls"],
            also: &[&["config", "list"]],
            about: "List configs",
            args: |c| Listing::untruncated(Listing::args(c)),
            run: |s, m| {
                let columns = &[
                    Column("ID", "ID"),
                    Column("NAME", "Name"),
                    Column("CREATED", "CreatedAt"),
                    Column("UPDATED", "UpdatedAt"),
                ];
                Box::pin(list_all(s, m, "/configs", &lists::CONFIGS, columns))
            },
        },
        Leaf {
            path: &["config", "inspect"],
            also: &[],
            about: "Print configs as JSON",
            args: inspect_args,
            run: |s, m| Box::pin(pretty::print(s, m, "config", SUMMARY)),
        },
        Leaf {
            path: &["config", "rm"],
            also: &[&["config", "remove"]],
            about: "Delete configs",
            args: |c| names(c, "CONFIG"),
            run: |s, m| Box::pin(each_path(s, m, Method::DELETE, |id| format!("/configs/{id}"))),
        },
    ]
}

#[rustfmt::skip]
const SUMMARY: &[Row] = &[
    ("ID", "/ID", plain),
    ("Name", "/Spec/Name", plain),
    ("Labels", "/Spec/Labels", plain),
    ("Driver", "/Spec/Driver/Name", plain),
    ("Template driver", "/Spec/Templating/Name", plain),
    ("Created at", "/CreatedAt", plain),
    ("Updated at", "/UpdatedAt", plain),
    ("Data", "/Spec/Data", |data| String::from_utf8_lossy(&BASE64_STANDARD.decode(data.text()).unwrap_or_default()).into()),
];

fn inspect_args(command: Command) -> Command {
    inspect::args(command).arg(switch("pretty", "Print a summary instead of JSON"))
}

fn create_args(command: Command, what: &'static str) -> Command {
    name(command, what)
        .arg(many("label", "Label (KEY=VALUE)").short('l'))
        .arg(one(
            "template-driver",
            "string",
            "Treat the content as a template; the only driver is 'golang'",
        ))
}

async fn create(s: &Session, m: &ArgMatches, path: &str) -> Result<u8> {
    let mut spec = json!({ "Name": required(m, "name")?, "Labels": pairs(&list(m, "label")) });
    if let Some(driver) = text(m, "template-driver") {
        spec["Templating"] = json!({ "Name": driver });
    }
    // Configs have no driver.
    let driver = m
        .try_get_one::<String>("driver")
        .ok()
        .flatten()
        .filter(|name| !name.is_empty());
    match (driver, text(m, "file")) {
        (Some(driver), None) => spec["Driver"] = json!({ "Name": driver }),
        (Some(_), Some(_)) => bail!("a file cannot be given for a secret with --driver"),
        (None, Some(source)) => spec["Data"] = BASE64_STANDARD.encode(content(source)?).into(),
        (None, None) => bail!("the secret's content is missing: name a file, or - for standard input"),
    }
    let created: Json = s.client.submit(path, &spec).await?;
    println!("{}", created["ID"].text());
    Ok(0)
}

/// Of a file, or of standard input for `-`, byte for byte.
fn content(source: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match source {
        "-" => std::io::stdin()
            .take(DATA_BYTES_MAX)
            .read_to_end(&mut bytes)
            .context("could not read standard input")?,
        path => std::fs::File::open(path)
            .and_then(|file| file.take(DATA_BYTES_MAX).read_to_end(&mut bytes))
            .with_context(|| format!("could not read {path}"))?,
    };
    Ok(bytes)
}

async fn list_all(
    s: &Session,
    m: &ArgMatches,
    path: &str,
    kind: &lists::List,
    columns: &[Column],
) -> Result<u8> {
    let found: Vec<Json> = s.client.get(&filtered(path, &list(m, "filter"))?).await?;
    let age = |time: &Json| format!("{} ago", since_now(time.text()));
    let rows: Vec<Json> = found
        .iter()
        .map(|one| {
            json!({
                "ID": one["ID"], "Name": one["Spec"]["Name"],
                "Driver": one["Spec"]["Driver"]["Name"].text(),
                "CreatedAt": age(&one["CreatedAt"]), "UpdatedAt": age(&one["UpdatedAt"]),
                "Labels": one["Spec"]["Labels"],
            })
        })
        .collect();
    kind.show(m, columns, rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_is_taken_byte_for_byte() {
        let path = std::env::temp_dir().join(format!("shoal-secret-{}", std::process::id()));
        let bytes = b"\xef\xbb\xbfa\r\n\0b";
        std::fs::write(&path, bytes).unwrap();
        let read = content(path.to_str().unwrap());
        std::fs::remove_file(&path).unwrap();
        assert_eq!(read.unwrap(), bytes);
        let missing = content("/no/such/file").unwrap_err();
        assert!(missing.to_string().contains("/no/such/file"));
    }
}
