//! `shoal container move`.

use crate::across_nodes::{LIMIT, has, name, ok, sh, words};
use serde_json::json;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, binary, eventually, run, run_ok};
use std::process::{Command, Stdio};

fn moving(through: &Host, line: &str) -> Command {
    let mut command = through.command(binary("shoal"));
    command
        .args(["-H", &through.url(), "container", "move"])
        .args(words(line));
    command
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_moved_container_answers_under_its_name_again() {
    let c = Cluster::form(1, 1);
    let (from, to) = (&c.hosts[0], &c.hosts[1]);
    ok(from, "network create -d overlay --attachable net");
    sh(
        from,
        &format!("run --name base {IMAGE}"),
        "mkdir /old; touch /old/file",
    );
    ok(from, "commit base only:here");
    ok(from, "volume create --label a=b site");
    ok(
        from,
        &format!("run -d --network net --name client {IMAGE} sleep 1000"),
    );
    let options = "--network net -v site:/www -v /anonymous -e A=b --restart always --stop-timeout 0";
    ok(
        from,
        &format!("run -d --name web {options} only:here httpd -f -h /www"),
    );
    let write = "rm -r /www/index.html /bin/vi /old; mkdir /old; echo kept > /www/page; ln /www/page /www/link; \
                 chown 1000:2000 /www; chmod 2755 /www; echo a > /anonymous/a; echo own > /own; ln -s own /to";
    sh(from, "exec web", write);
    let look =
        "echo $A; hostname; cat /to /anonymous/a; ls /bin /old; stat -c '%n %a %u %g %h %Y' /www /www/*";
    let before = sh(from, "exec web", look);

    has(
        &run_ok(&mut moving(from, &format!("web {}", name(to)))),
        "Copying volume site",
    );
    assert_eq!(sh(to, "exec web", look), before);
    eventually("it answers under its name", LIMIT, || {
        let page = from.docker(&words("exec client timeout 3 wget -qO- http://web/page"));
        (page.stdout == b"kept\n").then_some(())
    });
    assert_eq!(
        ok(
            to,
            "inspect -f {{.Config.Image}},{{.HostConfig.RestartPolicy.Name}} web"
        ),
        "only:here,always"
    );
    assert_eq!(ok(to, "volume ls -q -f label=a=b"), "site");
    assert_eq!(ok(from, "ps -aq -f name=web") + &ok(from, "volume ls -q"), "");

    run_ok(&mut moving(from, &format!("--keep {}/web self", name(to))));
    assert_eq!(sh(from, "exec web", look), before);
    assert_eq!(
        ok(
            to,
            "inspect -f {{.State.Status}},{{.HostConfig.RestartPolicy.Name}} web"
        ),
        "exited,no"
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_failed_move_leaves_the_original_running() {
    let mut c = Cluster::form(1, 1);
    let (from, to) = (&c.hosts[0], &c.hosts[1]);
    let line = format!("db {}", name(to));
    let failure = || String::from_utf8(run(&mut moving(from, &line)).stderr).unwrap();
    // It stops only when there is no file `hold`.
    let script = "trap 'touch /data/stopping; while [ -e /data/hold ]; do sleep 0.1; done; exit' TERM; sleep 1000 & wait";
    sh(
        from,
        &format!("run -d --name db --read-only --stop-timeout 60 -p 8080:80 -v data:/data {IMAGE}"),
        script,
    );
    sh(from, "exec db", "echo kept > /data/file");

    ok(to, "volume create data");
    has(&failure(), "volume data already exists on that node");
    ok(to, "volume rm data");

    // The last step fails.
    ok(to, &format!("run -d --name port -p 8080:80 {IMAGE} sleep 1000"));
    let said = failure();
    has(&said, "8080");
    has(&said, "was restarted");
    assert_eq!(ok(to, "ps -aq -f name=db") + &ok(to, "volume ls -q"), "");
    assert_eq!(
        from.api("PUT", "/containers/db/data?mount=/data", None).status,
        409
    );

    let attach = json!({"Attach": "0".repeat(64)});
    let refusal = from.api(
        "POST",
        "/shoal/transfers/step?move=m&epoch=0&volume=data",
        Some(&attach),
    );
    assert_eq!(refusal.status, 409);

    // The target dies while the original stops.
    sh(from, "exec db", "rm -f /data/stopping; touch /data/hold");
    let data = std::path::PathBuf::from(ok(from, "volume inspect -f {{.Mountpoint}} data"));
    let command = moving(from, &line)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    eventually("the original stops", LIMIT, || {
        data.join("stopping").exists().then_some(())
    });
    c.hosts[1].crash();
    std::fs::remove_file(data.join("hold")).unwrap();
    has(
        &String::from_utf8_lossy(&command.wait_with_output().unwrap().stderr),
        "was restarted",
    );
    assert_eq!(ok(&c.hosts[0], "exec db cat /data/file"), "kept");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn what_a_container_writes_while_it_stops_moves_too() {
    let c = Cluster::form(1, 1);
    let (from, to) = (&c.hosts[0], &c.hosts[1]);
    let script = "trap 'echo new > /data/changed; rm /data/removed; echo last > /data/added; exit' TERM; sleep 1000 & wait";
    sh(from, &format!("run -d --name db -v data:/data {IMAGE}"), script);
    sh(from, "exec db", "cd /data; echo old | tee changed removed same");
    let steps = run_ok(&mut moving(from, &format!("db {}", name(to))));
    has(&steps, "Pre-copying volume data\nStopping");
    assert_eq!(
        sh(to, "exec db", "cd /data; grep . *"),
        "added:last\nchanged:new\nsame:old"
    );
}
