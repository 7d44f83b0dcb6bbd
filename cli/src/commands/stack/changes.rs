//! The output lines that name a change to a stack.

use crate::terminal::colour::{Colour, paint};
use shoal_node_core_compose::{Action, Step};
use std::fmt::Display;

pub fn started(name: &str) -> String {
    paint(Colour::Green, &format!("~ service {name}: is stopped, starts"))
}

pub fn created(kind: impl Display, name: &str) -> String {
    paint(Colour::Green, &format!("+ {kind} {name}"))
}

pub fn renewed(secret: &str) -> String {
    paint(Colour::Yellow, &format!("~ secret {secret}: new certificate"))
}

pub fn removed(kind: &str, name: &str) -> String {
    paint(Colour::Red, &format!("- {kind} {name}"))
}

pub fn headline(step: &Step<'_>) -> String {
    let effect = match step.action {
        Action::Create => return created("service", &step.spec.name),
        Action::Keep | Action::Update => "no restart",
        Action::Relocate => "restarts only tasks that must move",
        Action::Restart => "restarts",
        Action::RunAgain => "runs again",
        Action::Retry => "failed before, is tried again",
    };
    paint(Colour::Yellow, &format!("~ service {}: {effect}", step.spec.name))
}
