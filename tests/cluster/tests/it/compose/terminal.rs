//! `stack run` at a terminal, and its interruption.

use super::{DEPLOY, Project};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::eventually;
use std::fs::{self, File};
use std::io::Write;
use std::process::{Child, Stdio};
use std::time::Duration;

const SOON: Duration = Duration::from_secs(30);
const SHOP: &str = r#"
services:
  db:
    image: IMAGE
    command: sleep 999
    stop_signal: SIGKILL
    volumes: ["data:/data"]
    deploy: {update_config: {monitor: 300ms}}
volumes: {data: }
"#;

/// Starts `shoal stack LINE` in a terminal of 43 lines of 132, whose screen is the project's file `screen`.
fn in_terminal(p: &Project<'_>, line: &str) -> Child {
    let inner = p.command(line);
    let words = [inner.get_program()].into_iter().chain(inner.get_args());
    let words = Vec::from_iter(words.map(|word| format!("'{}'", word.display())));
    let mut script = p.inside(p.host.command("script"), "-qec");
    script
        .arg(format!("stty rows 43 cols 132; exec {}", words.join(" ")))
        .arg("/dev/null");
    script.envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))));
    let screen = File::create(p.dir.join("screen")).unwrap();
    script.stdin(Stdio::piped()).stdout(screen).spawn().unwrap()
}

fn await_status(child: &mut Child) -> Option<i32> {
    eventually("the command ends", SOON, || child.try_wait().unwrap()).code()
}

fn await_removal(p: &Project<'_>) {
    eventually("the run is removed", SOON, || {
        let is_gone = p.docker("ps -aq --filter name=-run-").is_empty();
        (is_gone && p.docker("service ls --format {{.Name}}") == "shop_db").then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_one_off_command_gets_the_terminal_and_its_keys() {
    let c = Cluster::form(1, 1);
    let p = Project::new(&c.hosts[0], "shop", SHOP);
    let other = c.hosts[1].docker_ok(&["info", "-f", "{{.Name}}"]);
    p.expect(&format!("{DEPLOY} --data-node {other}"), 0, &[]);
    let press = |child: &mut Child, keys: &str, shown: &str| {
        child.stdin.as_mut().unwrap().write_all(keys.as_bytes()).unwrap();
        eventually(shown, SOON, || {
            fs::read_to_string(p.dir.join("screen"))
                .unwrap()
                .contains(shown)
                .then_some(())
        });
    };
    let mut shell = in_terminal(&p, "run shop db sh");
    press(&mut shell, "", "# ");
    press(&mut shell, "stty size\r", "43 132");
    press(
        &mut shell,
        "sh -c 'echo asleep$((1+1)); exec sleep 999'\r",
        "asleep2",
    );
    // Ctrl-C ends the shell's foreground job, and not the run.
    press(&mut shell, "\x03", "^C");
    press(&mut shell, "echo status$?\r", "status130");
    press(&mut shell, "exit 7\r", "");
    assert_eq!(await_status(&mut shell), Some(7));
    await_removal(&p);

    fs::write(p.dir.join("vars"), "GREETING=hello\n").unwrap();
    let mut cat = in_terminal(&p, "run --env-file vars shop db sh -c env;cat");
    press(&mut cat, "", "GREETING=hello");
    press(&mut cat, "\x03", "");
    assert_eq!(await_status(&mut cat), Some(130));
    await_removal(&p);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_interrupt_ends_a_one_off_command_without_a_terminal() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "shop", SHOP);
    p.expect(DEPLOY, 0, &[]);
    let mut run = p.command("run --write-data shop db sh -c");
    run.arg("trap 'touch /data/cleaned; exit' TERM; touch /data/began; sleep 999 & wait");
    let mut run = run.stdin(Stdio::null()).spawn().unwrap();
    let files = || p.docker("exec shop_db.1 ls /data");
    eventually("it runs", SOON, || (files() == "began").then_some(()));
    kill(Pid::from_raw(run.id().try_into().unwrap()), Signal::SIGINT).unwrap();
    assert_eq!(await_status(&mut run), Some(130));
    await_removal(&p);
    assert_eq!(files(), "began\ncleaned");
}
