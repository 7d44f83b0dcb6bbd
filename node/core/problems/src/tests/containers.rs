//! Drives the real lifecycle, so that the rules see the states that the engine stores.

use crate::containers::Container;
use shoal_node_core_host::lifecycle::{Input, Now, Policy, Rules, State, Then, Tick, Time, step};

struct Life {
    state: State,
    policy: Policy,
    time: Time,
}

impl Life {
    fn new(policy: Policy) -> Self {
        let mut life = Self {
            state: State::default(),
            policy,
            time: Time(1),
        };
        life.launch();
        life
    }

    fn input(&mut self, input: Input) -> &mut Self {
        let rules = Rules {
            policy: self.policy,
            restart_unhealthy: true,
            ..Rules::default()
        };
        let now = Now {
            time: self.time,
            tick: Tick(self.time.0),
        };
        self.state = step(&self.state, &rules, input, now).unwrap().0;
        self
    }

    fn launch(&mut self) -> &mut Self {
        self.input(Input::Launched {
            pid: 1,
            at: self.time,
        })
    }

    fn wait(&mut self, seconds: u64) -> &mut Self {
        self.time = self.time.plus_ms(seconds * 1000);
        self
    }

    fn exit(&mut self, exit_code: i32) -> &mut Self {
        self.input(Input::Exited {
            exit_code,
            oom_killed: false,
            at: self.time,
            error: String::new(),
        })
    }

    fn stop(&mut self, then: Then) -> &mut Self {
        self.input(Input::Stop {
            signal: None,
            timeout_ms: None,
            then,
        })
    }

    fn container(&self) -> Container<'_> {
        Container {
            id: "c",
            name: "c",
            stack: "",
            state: &self.state,
            health: None,
            policy: self.policy,
            memory_limit: 0,
            interactive: false,
            is_compose_service: false,
        }
    }

    fn code(&self) -> String {
        let found = self
            .container()
            .problem(shoal_raft_objects::Time(self.time.0))
            .unwrap_or_default();
        assert!(!found.reason.contains("hunter2"));
        found.code
    }
}

#[test]
fn a_slow_crash_loop_lasts_between_its_crashes() {
    for seconds in [1, 15, 90, 500] {
        let mut life = Life::new(Policy::Always);
        assert_eq!(life.wait(seconds).exit(1).launch().wait(seconds).code(), "");
        assert_eq!(life.exit(1).launch().wait(seconds).code(), "crash-loop");
        assert_eq!(life.wait(601).code(), "");
        assert_eq!(life.exit(1).launch().code(), "");
    }
}

#[test]
fn clean_exits_are_a_loop_only_if_immediate() {
    for (seconds, code) in [(0, "crash-loop"), (30, "")] {
        assert_eq!(
            Life::new(Policy::Always)
                .wait(seconds)
                .exit(0)
                .launch()
                .wait(seconds)
                .exit(0)
                .code(),
            code
        );
    }
}

#[test]
fn a_restart_hides_neither_oom_kills_nor_bad_health() {
    assert_eq!(
        Life::new(Policy::Always)
            .input(Input::OutOfMemory)
            .exit(137)
            .launch()
            .code(),
        "out-of-memory"
    );
    let mut life = Life::new(Policy::No);
    for _ in 0..2 {
        life.wait(90)
            .input(Input::Unhealthy { timeout_ms: None })
            .exit(143)
            .launch();
    }
    assert_eq!(life.code(), "unhealthy");
}

#[test]
fn only_a_users_pause_of_a_replica_is_a_problem() {
    let hint = |life: &mut Life| life.container().paused().map(|found| found.hint);
    let mut life = Life::new(Policy::No);
    let paused = life.input(Input::Pause { to_read: false });
    assert_eq!(hint(paused).as_deref(), Some("shoal unpause c"));
    assert_eq!(life.code(), "");
    assert_eq!(hint(life.input(Input::Unpause)), None);
    assert_eq!(hint(life.input(Input::Pause { to_read: true })), None);
}

#[test]
fn giving_up_is_a_problem_and_a_stop_is_not() {
    assert_eq!(
        Life::new(Policy::OnFailure { retries_max: 1 })
            .exit(137)
            .launch()
            .exit(137)
            .code(),
        "failed"
    );
    assert_eq!(Life::new(Policy::Always).stop(Then::Stay).exit(1).code(), "");
}

#[test]
fn a_failed_start_after_a_reboot_is_a_problem() {
    let failed = Input::LaunchFailed {
        exit_code: 128,
        error: "mount password=hunter2".into(),
    };
    assert_eq!(
        Life::new(Policy::Always)
            .input(Input::FoundNothing)
            .input(Input::Boot)
            .input(failed)
            .code(),
        "start-failed"
    );
}

#[test]
fn a_failed_restart_is_a_problem_whatever_code_it_keeps() {
    for exit_code in [1, 137, 143] {
        let mut life = Life::new(Policy::Always);
        let failed = Input::LaunchFailed {
            exit_code,
            error: "no bind".into(),
        };
        assert_eq!(
            life.stop(Then::Start).exit(exit_code).input(failed).code(),
            "start-failed"
        );
        assert_eq!(life.input(Input::Start).launch().wait(60).exit(1).code(), "");
    }
}

#[test]
fn a_kill_from_outside_is_a_problem_and_a_shutdown_is_not() {
    for code in [137, 143] {
        assert_eq!(Life::new(Policy::No).exit(code).code(), "failed");
        assert_eq!(Life::new(Policy::No).stop(Then::Shutdown).exit(code).code(), "");
    }
}

#[test]
fn a_stop_before_a_reboot_hides_no_later_crash() {
    let mut life = Life::new(Policy::Always);
    life.stop(Then::Stay).exit(0).input(Input::Boot);
    assert_eq!(life.launch().exit(1).launch().exit(1).code(), "crash-loop");
}
