//! A deploy runs different builds side by side, and each after those whose images it uses.

use super::{DEPLOY, Project};
use shoal_tests_cluster::{Cluster, IMAGE};
use std::fs;

const APP: &str = r#"
x-app: &app
  stop_signal: SIGKILL
  command: sh -c "cat /made; exec sleep 999"
  deploy: {update_config: {monitor: 100ms}}
services:
  both: {<<: *app, build: {target: both, args: {BASE: left}}}
  left: {<<: *app, image: left, build: {target: meet, args: {ME: left, OTHER: right}}}
  right: {<<: *app, image: right, build: {target: meet, args: {ME: right, OTHER: left}}}
"#;

/// Neither build of `meet` ends unless the other has begun.
const DOCKERFILE: &str = r#"
ARG BASE=scratch
FROM IMAGE AS meet
ARG ME OTHER
RUN --mount=type=cache,target=/c touch /c/$ME && echo $ME waits && \
    for i in $(seq 300); do test -e /c/$OTHER && break; sleep 0.1; done && test -e /c/$OTHER && printf $ME-1, > /made
FROM $BASE AS both
COPY --from=right /made /right
RUN cat /right >> /made; echo >> /made
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn builds_run_side_by_side_and_after_their_bases() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "app", APP);
    fs::write(p.dir.join("Dockerfile"), DOCKERFILE.replace("IMAGE", IMAGE)).unwrap();
    // Without a local image of its base, `both` would ask a registry.
    for name in ["left", "right"] {
        p.docker(&format!("tag {IMAGE} {name}"));
    }
    p.expect(
        DEPLOY,
        0,
        &["Building both", "left | #", "right | #", "left waits"],
    );
    p.await_log("left-1,right-1,");

    // One failure ends the deploy, although the other build would take long.
    p.edit("Dockerfile", "touch /c/$ME", "test $ME = left && sleep 600");
    let failure = ["services.right.build failed, and nothing was deployed"];
    assert_eq!(p.restarted_by(|| p.expect(DEPLOY, 1, &failure)), [""; 0]);
}
