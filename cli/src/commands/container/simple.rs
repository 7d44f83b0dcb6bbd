//! Commands that are one call per container.

use crate::leaf::Leaf;
use crate::parse::*;
use clap::Command;
use http::Method;
use serde_json::Value as Json;
use shoal_api_client::{Body, query};

pub fn leaves() -> Vec<Leaf> {
    vec![
        stop(),
        restart(),
        kill(),
        wait(),
        rm(),
        rename(),
        pause(),
        unpause(),
        inspect(),
    ]
}

fn inspect() -> Leaf {
    Leaf {
        path: &["container", "inspect"],
        also: &[],
        about: "Print the configuration and state of containers as JSON",
        args: super::inspect::container_args,
        run: |s, m| Box::pin(super::inspect::print(s, m, &["container"])),
    }
}

fn stop() -> Leaf {
    Leaf {
        path: &["container", "stop"],
        also: &[&["stop"]],
        about: "Stop containers: send the stop signal, then SIGKILL after a timeout",
        args: stop_args,
        run: |s, m| Box::pin(timed(s, m, "stop")),
    }
}

fn restart() -> Leaf {
    Leaf {
        path: &["container", "restart"],
        also: &[&["restart"]],
        about: "Stop containers and start them again",
        args: stop_args,
        run: |s, m| Box::pin(timed(s, m, "restart")),
    }
}

fn signal_args(command: Command) -> Command {
    let help = "Signal by name or number, such as SIGHUP or 1";
    names(command, "CONTAINER").arg(one("signal", "string", help).short('s'))
}

fn stop_args(command: Command) -> Command {
    let help = "Seconds to wait after the stop signal before sending SIGKILL (-1 waits forever)";
    signal_args(command).arg(one("timeout", "int", help).short('t').visible_alias("time"))
}

async fn timed(s: &crate::leaf::Session, m: &clap::ArgMatches, verb: &str) -> anyhow::Result<u8> {
    let pairs = [
        ("signal", text(m, "signal").unwrap_or_default()),
        ("t", text(m, "timeout").unwrap_or_default()),
    ];
    let ids = list(m, "names");
    // All at once: each may take its whole grace period.
    let calls = ids.iter().map(|id| async move {
        s.client
            .post(&query(&format!("/containers/{}/{verb}", segment(id)?), &pairs))
            .await
    });
    let mut code = 0;
    for (id, result) in ids.iter().zip(futures_util::future::join_all(calls).await) {
        match result {
            Ok(()) => println!("{id}"),
            Err(e) => {
                eprintln!("{e}");
                code = 1;
            }
        }
    }
    Ok(code)
}

fn kill() -> Leaf {
    Leaf {
        path: &["container", "kill"],
        also: &[&["kill"]],
        about: "Send a signal to containers (SIGKILL by default)",
        args: signal_args,
        run: |s, m| {
            let signal = [("signal", text(m, "signal").unwrap_or("KILL"))];
            let path = move |id: &str| query(&format!("/containers/{id}/kill"), &signal);
            Box::pin(each_path(s, m, Method::POST, path))
        },
    }
}

fn wait() -> Leaf {
    Leaf {
        path: &["container", "wait"],
        also: &[&["wait"]],
        about: "Wait for containers to exit and print each exit code",
        args: |c| names(c, "CONTAINER"),
        run: |s, m| {
            Box::pin(async move {
                let mut code = 0;
                for id in list(m, "names") {
                    let end = async {
                        s.client
                            .json::<Json>(
                                Method::POST,
                                &format!("/containers/{}/wait", segment(&id)?),
                                Body::Empty,
                            )
                            .await
                    };
                    match end.await {
                        Ok(end) => println!("{}", end["StatusCode"]),
                        Err(error) => {
                            eprintln!("{error}");
                            code = 1;
                        }
                    }
                }
                Ok(code)
            })
        },
    }
}

fn rm() -> Leaf {
    Leaf {
        path: &["container", "rm"],
        also: &[&["rm"], &["container", "remove"]],
        about: "Delete containers",
        args: |c| {
            names(c, "CONTAINER")
                .arg(switch("force", "Kill a running container before deleting it").short('f'))
                .arg(switch("volumes", "Also delete the container's anonymous volumes").short('v'))
                .arg(
                    switch(
                        "link",
                        "Delete a --link, given as CONTAINER/ALIAS, instead of a container",
                    )
                    .short('l'),
                )
        },
        run: |s, m| {
            let pairs = [
                ("force", flag(m, "force")),
                ("v", flag(m, "volumes")),
                ("link", flag(m, "link")),
            ];
            Box::pin(delete_each(s, m, move |id| {
                query(&format!("/containers/{id}"), &pairs)
            }))
        },
    }
}

fn rename() -> Leaf {
    Leaf {
        path: &["container", "rename"],
        also: &[&["rename"]],
        about: "Change a container's name",
        args: |c| name(c, "CONTAINER").arg(positional("new", "NEW_NAME")),
        run: |s, m| {
            Box::pin(async move {
                let path = format!("/containers/{}/rename", object(m, "name")?);
                s.client
                    .post(&query(&path, &[("name", required(m, "new")?.trim())]))
                    .await?;
                Ok(0)
            })
        },
    }
}

fn pause() -> Leaf {
    Leaf {
        path: &["container", "pause"],
        also: &[&["pause"]],
        about: "Freeze the processes of containers",
        args: |c| names(c, "CONTAINER"),
        run: |s, m| {
            Box::pin(each_path(s, m, Method::POST, |id| {
                format!("/containers/{id}/pause")
            }))
        },
    }
}

fn unpause() -> Leaf {
    Leaf {
        path: &["container", "unpause"],
        also: &[&["unpause"]],
        about: "Resume paused containers",
        args: |c| names(c, "CONTAINER"),
        run: |s, m| {
            Box::pin(each_path(s, m, Method::POST, |id| {
                format!("/containers/{id}/unpause")
            }))
        },
    }
}
