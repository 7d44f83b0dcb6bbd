//! The texts of `docker ps`: how long ago, and in which state.

use crate::durations;
use crate::lifecycle::{Phase, State, Time};

/// Health as the status line shows it.
pub fn status(state: &State, health: Option<&str>, now: Time) -> String {
    let since = |t: Time| durations::human(now.ms_since(t) / 1000);
    match state.shown() {
        Phase::Running => match health {
            Some("starting") => format!("Up {} (health: starting)", since(state.started_at)),
            Some(health) if health != "none" => format!("Up {} ({health})", since(state.started_at)),
            _ => format!("Up {}", since(state.started_at)),
        },
        Phase::Paused => format!("Up {} (Paused)", since(state.started_at)),
        Phase::Restarting => format!(
            "Restarting ({}) {} ago",
            state.exit_code,
            since(state.finished_at)
        ),
        Phase::Removing => "Removal In Progress".into(),
        Phase::Dead => "Dead".into(),
        Phase::Created => "Created".into(),
        Phase::Exited => format!("Exited ({}) {} ago", state.exit_code, since(state.finished_at)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::field_reassign_with_default)] // the machine's own fields are private to it
    fn states_read_as_in_ps() {
        let mut s = State::default();
        s.phase = Phase::Running;
        s.started_at = Time(1);
        let now = Time(1).plus_ms(3000);
        assert_eq!(status(&s, None, now), "Up 3 seconds");
        assert_eq!(status(&s, Some("healthy"), now), "Up 3 seconds (healthy)");
        s.phase = Phase::Exited;
        s.finished_at = Time(1);
        assert_eq!(
            status(&s, None, Time(1).plus_ms(120_000)),
            "Exited (0) 2 minutes ago"
        );
    }
}
