//! What clients count on around the start and the end of a container.

use crate::setup::*;
use crate::waiting::{HOLD, LONG, release, until};
use futures_util::StreamExt;
use shoal_api_backend::{Attach, Execs as _, Logs, PutArchive, StopContainer, TerminalSize};
use shoal_api_types::container::{HealthConfig, HostConfig, RestartPolicy};
use shoal_api_types::exec::{ExecCreateRequest, ExecStartRequest};
use std::time::{Duration, Instant};
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

fn output() -> Attach {
    Attach {
        stream: true,
        stdout: true,
        stderr: true,
        ..Attach::default()
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_end_of_a_run_can_be_seen_when_its_output_ends() {
    let lab = Lab::new();
    let job = lab
        .create("", sh("echo out; exit 3"), HostConfig::default())
        .expect("created");
    let read = async |id: &str, starts: bool| {
        let e = lab.engine();
        let mut attached = e.containers.attach(id, output()).await.expect("attached");
        assert_eq!(e.containers.start(id).await.is_ok(), starts);
        let mut bytes = Vec::new();
        let read = timeout(LONG, attached.stream.read_to_end(&mut bytes)).await;
        read.expect("an end").expect("read");
        (
            bytes.len(),
            e.containers.inspect(id, false).await.expect("known").state,
        )
    };
    for turn in 0..20 {
        let (count, state) = lab.run(async |_| read(&job, true).await);
        let seen = (count, state.status.as_str(), state.exit_code);
        assert_eq!(seen, (12, "exited", 3), "turn {turn}");
    }
    // One that cannot start ends as well, and who left something silent holds nothing.
    let broken = lab
        .create("", cmd(&["no-such-program"]), HostConfig::default())
        .expect("created");
    let silent = lab
        .start("", cmd(&["sleep", "1000"]), HostConfig::default())
        .expect("started");
    let follow = Logs {
        stdout: true,
        follow: true,
        ..Logs::default()
    };
    lab.run(async |e| {
        let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
        assert_eq!(read(&broken, false).await.1.exit_code, 127);
        let before = tasks();
        for _ in 0..20 {
            read(&broken, false).await;
            drop(e.containers.attach(&silent, output()).await.expect("attached"));
            drop(
                e.containers
                    .logs(&silent, follow.clone())
                    .await
                    .expect("followed"),
            );
        }
        let begun = Instant::now();
        while tasks() > before + 5 {
            assert!(begun.elapsed() < LONG, "{before} tasks have become {}", tasks());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restart_ends_a_wait_and_a_followed_log_but_not_the_container() {
    let lab = Lab::new();
    let again = HostConfig {
        restart_policy: RestartPolicy {
            name: "always".into(),
            maximum_retry_count: 0,
        },
        ..HostConfig::default()
    };
    let id = lab
        .start("", sh(&format!("echo run; {HOLD}; sleep 0.5; exit 4")), again)
        .expect("started");
    let follow = Logs {
        stdout: true,
        follow: true,
        ..Logs::default()
    };
    let lines = lab.run(async |e| {
        let log = e.containers.logs(&id, follow).await.expect("readable").frames;
        release(e.containers.inspect(&id, false).await.expect("known").state.pid);
        let pieces = timeout(LONG, log.collect::<Vec<_>>()).await.expect("an end");
        pieces
            .into_iter()
            .flatten()
            .map(|piece| piece.len())
            .sum::<usize>()
    });
    assert_eq!(lines, 12, "the lines of one run");
    assert_eq!(lab.wait(&id), 4);
    lab.remove(&id);

    // Whoever looks at the end that a restart causes finds a container that runs.
    let id = lab
        .start("", cmd(&["sleep", "1000"]), HostConfig::default())
        .expect("started");
    let now = StopContainer {
        signal: None,
        timeout: Some(0),
    };
    lab.run(async |e| {
        let (_, mut events) = e.events.subscribe(false);
        for _ in 0..5 {
            let look = async {
                while events.recv().await.expect("an event").action != "die" {}
                e.containers.inspect(&id, false).await.expect("known").state
            };
            let (state, restarted) = tokio::join!(look, e.containers.restart(&id, now.clone()));
            restarted.expect("restarted");
            assert!(state.running && state.status == "running", "{state:?}");
        }
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_exec_is_as_its_start_says_and_can_be_resized_beside_it() {
    let lab = Lab::new();
    let id = lab
        .start("", cmd(&["sleep", "1000"]), HostConfig::default())
        .expect("started");
    let run = async |tty: bool, raw: bool, words: &[&str]| {
        let e = lab.engine();
        let request = ExecCreateRequest {
            cmd: list(words).into(),
            tty,
            attach_stdout: true,
            attach_stderr: true,
            ..ExecCreateRequest::default()
        };
        let exec = e.execs.create(&id, request).await.expect("created");
        let start = ExecStartRequest {
            tty: raw,
            ..ExecStartRequest::default()
        };
        let size = TerminalSize {
            height: 43,
            width: 132,
        };
        let (resized, attached) = tokio::join!(
            async {
                match tty {
                    true => e.execs.resize(&exec, size).await,
                    false => Ok(()),
                }
            },
            e.execs.start(&exec, start)
        );
        resized.expect("resized");
        let mut bytes = Vec::new();
        let mut attached = attached.expect("started");
        attached.stream.read_to_end(&mut bytes).await.expect("read");
        bytes
    };
    // The process may start before the resize.
    let script = "for i in $(busybox seq 1500); do busybox stty size 2>&1 | busybox grep -x '43 132' && break; sleep 0.02; done";
    let looks = ["sh", "-c", script];
    lab.run(async |_| {
        assert_eq!(run(true, true, &looks).await, b"43 132\r\n");
        assert_eq!(run(true, false, &looks).await, b"\x01\0\0\0\0\0\0\x0843 132\r\n");
        assert_eq!(
            run(false, false, &["echo", "hi"]).await,
            b"\x01\0\0\0\0\0\0\x03hi\n"
        );
        assert_eq!(run(false, true, &["echo", "hi"]).await, b"hi\n");
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_created_container_has_its_directory_address_and_terminal() {
    let lab = Lab::new();
    let mut request = sh("pwd; echo *; busybox stty size");
    (request.working_dir, request.tty) = ("/job/in".into(), true);
    request.mac_address = "02:42:ac:11:00:42".into();
    let host = HostConfig {
        console_size: [43, 132],
        cap_add: list(&["NET_ADMIN"]).into(),
        ..HostConfig::default()
    };
    let id = lab.create("", request, host).expect("created");
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(2);
    header.set_mode(0o644);
    tar.append_data(&mut header, "file", &b"x\n"[..])
        .expect("appended");
    let bytes = tar.into_inner().expect("a tar");
    lab.run(async |e| {
        let into = PutArchive {
            path: "/job/in".into(),
            ..PutArchive::default()
        };
        let body = Box::pin(futures_util::stream::iter([Ok(bytes.into())]));
        e.containers.archive_put(&id, into, body).await.expect("copied");
        let seen = e.containers.inspect(&id, false).await.expect("known");
        assert_eq!(
            seen.host_config.cap_add,
            list(&["NET_ADMIN"]).into(),
            "as it was given"
        );
        assert_eq!(seen.config.mac_address, "02:42:ac:11:00:42");
        e.containers.start(&id).await.expect("started");
    });
    lab.wait(&id);
    let said = lab.run(async |e| {
        let request = Logs {
            stdout: true,
            ..Logs::default()
        };
        let log = e.containers.logs(&id, request).await.expect("readable").frames;
        log.flat_map(|piece| futures_util::stream::iter(piece.expect("a piece")))
            .collect::<Vec<u8>>()
            .await
    });
    assert_eq!(String::from_utf8_lossy(&said), "/job/in\r\nfile\r\n43 132\r\n");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_health_check_that_hangs_leaves_nothing_and_a_pause_is_no_illness() {
    let lab = Lab::new();
    let checked = |test: &[&str], timeout: i64| {
        let mut request = cmd(&["sleep", "1000"]);
        request.healthcheck = Some(HealthConfig {
            test: list(test).into(),
            interval: 50_000_000,
            timeout,
            retries: 1,
            ..HealthConfig::default()
        });
        lab.start("", request, HostConfig::default()).expect("started")
    };
    let health = |id: &str| {
        let seen = lab.run(async |e| e.containers.inspect(id, false).await);
        let health = seen.expect("known").state.health.expect("checked");
        (health.status, health.log.len())
    };
    let hangs = checked(&["CMD-SHELL", "sleep 777 & sleep 888"], 200_000_000);
    until("several checks have hung", || health(&hangs).1 >= 3);
    lab.run(async |e| e.containers.pause(&hangs).await)
        .expect("paused");
    let left = lab
        .run(async |e| e.containers.top(&hangs, "").await)
        .expect("listed");
    let of_checks = left
        .processes
        .iter()
        .filter(|p| p.iter().any(|w| w.contains("777") || w.contains("888")));
    assert!(of_checks.count() <= 3, "only the present check's: {left:?}");
    lab.run(async |e| e.containers.unpause(&hangs).await)
        .expect("runs");
    lab.remove(&hangs);

    let well = checked(&["CMD", "true"], 0);
    until("it is healthy", || health(&well).0 == "healthy");
    lab.run(async |e| e.containers.pause(&well).await)
        .expect("paused");
    assert_eq!(health(&well).0, "healthy");
    lab.run(async |e| e.containers.unpause(&well).await)
        .expect("runs");
    assert_eq!(health(&well).0, "healthy");
}
