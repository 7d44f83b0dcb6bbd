//! Errors and warnings, each with its hosts and its fix.

use super::survey::Server;

#[derive(Debug, Default)]
pub struct Report {
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    is_error: bool,
    hosts: Vec<String>,
    text: String,
}

impl Report {
    pub fn error(&mut self, server: &Server, message: impl AsRef<str>, fix: impl AsRef<str>) {
        self.add(true, server, message.as_ref(), fix.as_ref());
    }

    pub fn warn(&mut self, server: &Server, message: impl AsRef<str>, fix: impl AsRef<str>) {
        self.add(false, server, message.as_ref(), fix.as_ref());
    }

    /// Hosts with the same finding share an entry.
    pub(super) fn add(&mut self, is_error: bool, server: &Server, message: &str, fix: &str) {
        let text = format!("{message}\n    fix: {}", fix.replace('\n', "\n         "));
        match self
            .entries
            .iter_mut()
            .find(|entry| entry.is_error == is_error && entry.text == text)
        {
            Some(entry) => entry.hosts.push(server.name.clone()),
            None => self.entries.push(Entry {
                is_error,
                hosts: vec![server.name.clone()],
                text,
            }),
        }
    }

    pub fn errors(&self) -> Vec<String> {
        self.texts(true)
    }

    pub fn warnings(&self) -> Vec<String> {
        self.texts(false)
    }

    fn texts(&self, is_error: bool) -> Vec<String> {
        let entries = self.entries.iter().filter(|entry| entry.is_error == is_error);
        entries
            .map(|entry| format!("{}: {}", entry.hosts.join(", "), entry.text))
            .collect()
    }
}
