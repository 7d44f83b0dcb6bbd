//! A process may exit while its log is still being closed.

use crate::world;
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

const DIR: &str = "SHOAL_TEST_EXIT_DIR";
const STATUS: i32 = 7;

static LOG: Mutex<Option<world::Log>> = Mutex::new(None);

/// `exit` calls this section after the static destructors, so the close always loses the race.
#[used]
#[unsafe(link_section = ".fini_array")]
static CLOSE_LATE: extern "C" fn() = close_late;

extern "C" fn close_late() {
    let log = LOG.lock().unwrap().take();
    if let Some(log) = log {
        drop(log);
        std::thread::sleep(Duration::from_secs(1));
    }
}

#[test]
fn a_log_that_closes_during_exit_does_not_abort_the_process() {
    if let Some(dir) = std::env::var_os(DIR) {
        *LOG.lock().unwrap() = Some(world::open(dir.as_ref()));
        std::process::exit(STATUS);
    }
    let dir = tempfile::tempdir().unwrap();
    let child = Command::new(std::env::current_exe().unwrap())
        .arg("a_log_that_closes_during_exit")
        .env(DIR, dir.path())
        .output()
        .unwrap();
    assert_eq!(child.status.code(), Some(STATUS), "{child:?}");
}
