//! The 18 instructions, variables not yet replaced.

use super::heredoc::Heredoc;
use crate::device::Device;
use crate::error::Lines;
use crate::options::Network;
use shoal_api_types::container::HealthConfig;

#[derive(Clone, Debug)]
pub(crate) struct Instruction {
    /// As written: `Run`.
    pub name: String,
    /// The whole on one line, without heredocs.
    pub text: String,
    pub lines: Lines,
    pub comments: Vec<String>,
    pub kind: Kind,
}

#[derive(Clone, Debug)]
pub(crate) enum Kind {
    /// ADD and COPY.
    Copy(Files),
    Arg(Vec<(String, Option<String>)>),
    Cmd(Command),
    Entrypoint(Command),
    Env(Vec<Pair>),
    Expose(Vec<String>),
    From {
        image: String,
        /// In small letters; empty for none.
        name: String,
        /// As written: `Build`, `as`.
        written: Option<(String, String)>,
        platform: String,
    },
    Healthcheck(HealthConfig),
    Label(Vec<Pair>),
    Maintainer(String),
    /// The instruction that an image made of this one begins with, and its heredocs.
    Onbuild(String),
    Run {
        command: Command,
        heredocs: Vec<Heredoc>,
        mounts: Vec<String>,
        /// None: the network of the build.
        network: Option<Network>,
        insecure: bool,
        devices: Vec<Device>,
    },
    Shell(Vec<String>),
    Stopsignal(String),
    User(String),
    Volume(Vec<String>),
    Workdir(String),
}

/// A program and its arguments, or one text for a shell.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Command {
    pub words: Vec<String>,
    pub shell: bool,
}

impl Command {
    /// With the image's shell, if it is for one.
    pub fn args(&self, shell: &[String]) -> Vec<String> {
        if !self.shell {
            return self.words.clone();
        }
        let default = ["/bin/sh", "-c"].map(String::from);
        let shell = if shell.is_empty() { &default } else { shell };
        shell.iter().chain(&self.words).cloned().collect()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pair {
    pub key: String,
    pub value: String,
    /// `ENV key value`.
    pub legacy: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Files {
    pub add: bool,
    pub sources: Vec<String>,
    pub heredocs: Vec<Heredoc>,
    pub destination: String,
    pub from: String,
    pub chown: String,
    pub chmod: String,
    pub link: bool,
    pub parents: bool,
    pub exclude: Vec<String>,
    pub keep_git_dir: Option<bool>,
    pub checksum: String,
    pub unpack: Option<bool>,
}
