//! The harness fails a test that leaks, and removes the leak.

use shoal_tests_harness::{World, run_ok};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Command, Stdio};

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_leak_fails_its_test_and_is_removed() {
    let mut world = World::new();
    let dir = world.dir().to_owned();
    let host = std::mem::ManuallyDrop::new(world.host());
    let extra = format!("{}-extra", host.netns);
    run_ok(Command::new("ip").args(["netns", "add", &extra]));
    let mut cat = Command::new("cat");
    let mut process = cat.arg("-").arg(&dir).stdin(Stdio::piped()).spawn().unwrap();

    let panic = std::panic::catch_unwind(|| drop(world)).unwrap_err();
    let message = panic.downcast_ref::<String>().unwrap();
    for leak in ["host1", &extra, &format!("process {}", process.id())] {
        assert!(message.contains(leak), "{message}");
    }
    assert_eq!(process.wait().unwrap().signal(), Some(9));
    for netns in [&host.netns, &extra] {
        assert!(!Path::new("/run/netns").join(netns).exists(), "{netns}");
    }
}
