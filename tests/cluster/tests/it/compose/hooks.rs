//! Lifecycle hooks, and the options of tmpfs.

use super::{DEPLOY, Project};
use shoal_tests_cluster::Cluster;

/// In Compose's resolved form, because only Compose 5 reads `pre_start`.
const HOOKED: &str = r#"
name: hooked
services:
  web:
    build: {context: ., dockerfile_inline: "FROM IMAGE\nCOPY page /page"}
    command: [sleep, "999"]
    user: "1000"
    umask: "0027"
    stop_signal: SIGKILL
    environment: {VERSION: one}
    networks: {default: null}
    tmpfs: ["/scratch:uid=1000,gid=1000,mode=700"]
    volumes: [{type: volume, source: data, target: /data}]
    deploy: {update_config: {monitor: 300ms}, rollback_config: {monitor: 300ms}}
    pre_start:
      - {command: [chown, "1000", /data], image: IMAGE, user: root}
      - {command: [sh, -c, "echo pre_start `env | sed -n s,^VERSION=,,p` `cat /page` >> /data/log"]}
    post_start:
      - command: [sh, -c, "sleep 1; echo post_start `id -u` `env | sed -n s,^WORD=,,p` >> log; exit 0"]
        user: root
        working_dir: /data
        environment: {WORD: hello}
    pre_stop:
      - {command: [sh, -c, "echo pre_stop `env | sed -n s,^VERSION=,,p` >> /data/log; exit 3"]}
networks: {default: {name: hooked_default}}
volumes: {data: {name: hooked_data}}
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn hooks_run_around_each_task_and_a_failed_one_fails_the_deploy() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "hooked", HOOKED);
    let deploy = |status, phrases: &[&str]| {
        let (line, file) = (
            format!("{DEPLOY} -c -"),
            std::fs::File::open(p.dir.join("compose.yaml")),
        );
        let output = shoal_tests_harness::run(p.command(&line).stdin(file.unwrap()));
        super::check_output(&line, output, status, phrases);
    };
    let inside = |script: &str| {
        let id = p.docker("ps -q --filter label=com.docker.swarm.service.name=hooked_web");
        p.host.docker_ok(&["exec", &id, "sh", "-c", script])
    };
    deploy(0, &[]);
    assert_eq!(
        inside("cat /data/log; : > /data/log"),
        "pre_start one page1\npost_start 0 hello"
    );
    assert_eq!(inside("stat -c %u:%g:%a /scratch; umask"), "1000:1000:700\n0027");
    deploy(0, &["is up to date"]);

    p.edit("compose.yaml", "VERSION: one", "VERSION: two");
    deploy(0, &[]);
    assert_eq!(
        inside("cat /data/log; : > /data/log"),
        "pre_stop one\npre_start two page1\npost_start 0 hello"
    );

    // Docker's CLI does not know the field.
    p.docker("service update --force --quiet hooked_web");
    assert_eq!(inside("cat /data/log"), "pre_stop two\npost_start 0 hello");

    p.edit("compose.yaml", "exit 0", "echo no cache; exit 7");
    deploy(
        1,
        &[
            "the hook post_start[0] exited with 7",
            "no cache",
            "has returned to revision",
        ],
    );
}
