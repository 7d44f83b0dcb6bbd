//! The steps of a build: what is run and copied, on top of what.

use crate::device::Device;
use crate::error::Lines;
use crate::options::{Network, Sandbox};
use crate::remote::{Git, Url};
use shoal_node_core_image::Platform;
use std::sync::Arc;

/// The place of a step in [`crate::Graph::steps`]. What a step needs stands before it.
pub type StepId = usize;

/// One file system made of another. Every step but a base image makes exactly one layer, perhaps an empty one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub id: StepId,
    /// `[stage 2/3] RUN make`.
    pub name: String,
    /// For a trigger of a base image: the lines of FROM.
    pub lines: Lines,
    pub platform: Platform,
    /// What it starts from. None: an empty file system.
    pub parent: Option<StepId>,
    /// What else it reads. The key wants one digest for each, of exactly what the input names.
    pub inputs: Vec<Input>,
    pub op: Op,
    /// To be run although its key may be known.
    pub no_cache: bool,
    /// Stage and number: the step of an earlier build with the same place is the one to compare a missed key with.
    pub place: String,
    /// Set by [`crate::confine()`]. Only this stack's builds get the result.
    pub stack: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// The layers of a base image.
    Image {
        name: crate::ImageName,
        digest: String,
    },
    Run(Run),
    Copy(Copy),
    Workdir(Workdir),
}

/// Files that a step reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Input {
    pub from: Source,
    /// Absolute and clean. For COPY and ADD it may be a pattern (see [`Input::is_pattern`]); one that matches nothing copies
    /// nothing. Of a directory the contents are copied.
    pub path: String,
    /// `--parents`: a path or pattern below `path`, whose directories are made at the destination too. `**` spans directories.
    pub kept: Option<String>,
    /// Archives in it are unpacked (ADD).
    pub unpack: bool,
}

impl Input {
    /// Whether `*`, `?` or `[` in the path, unless escaped by `\`, makes it a pattern.
    pub fn is_pattern(&self) -> bool {
        let mut escaped = false;
        let path = [self.path.as_str(), self.kept.as_deref().unwrap_or_default()].concat();
        path.chars().any(|c| {
            let special = !escaped && matches!(c, '*' | '?' | '[');
            escaped = !escaped && c == '\\';
            special
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// The build's context.
    Context,
    /// A named context that holds files.
    Named(String),
    Step(StepId),
    /// A stage without any file.
    Empty,
    Url(Url),
    Git(Git),
}

impl Source {
    /// Whether the files are those of a stage or an image. Only they keep extended attributes: a client's may be private,
    /// like the URL of a download.
    pub fn is_layers(&self) -> bool {
        matches!(self, Source::Step(_) | Source::Empty)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run {
    /// With the shell, where the instruction is in shell form.
    pub args: Vec<String>,
    /// The image's environment and the declared ARGs. HOME is the runner's affair.
    pub env: Arc<[String]>,
    /// Which of these variables are ARGs.
    pub declared: Arc<[String]>,
    /// `HTTP_PROXY=…` and its like: for the process, in no key, image or history.
    pub proxies: Vec<String>,
    pub cwd: String,
    /// As USER has it: names are looked up in the step's own file system.
    pub user: String,
    pub mounts: Vec<Mount>,
    /// The classic builder mounts a copy on each of these directories, so what is written there is discarded. Absolute,
    /// clean and sorted.
    pub volumes: Vec<String>,
    pub network: Network,
    /// `--security=insecure`.
    pub insecure: bool,
    pub devices: Vec<Device>,
    pub sandbox: Sandbox,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// Absolute and clean. Empty for a secret that is a variable only.
    pub target: String,
    pub kind: MountKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MountKind {
    /// One of the step's inputs. What is written to it is thrown away.
    Bind { input: usize, writable: bool },
    Cache {
        id: String,
        /// What an empty cache starts with: one of the step's inputs.
        input: Option<usize>,
        sharing: Sharing,
        read_only: bool,
        uid: u32,
        gid: u32,
        mode: u32,
    },
    /// Bytes; 0 is no limit.
    Tmpfs { size: i64, read_only: bool },
    Secret {
        id: String,
        /// A variable of this name gets the value; there is a file only where `target` is not empty.
        env: Option<String>,
        required: bool,
        uid: u32,
        gid: u32,
        mode: u32,
    },
    /// A socket; `SSH_AUTH_SOCK` names the first one.
    Ssh {
        id: String,
        required: bool,
        uid: u32,
        gid: u32,
        mode: u32,
    },
    /// A read-only file with the text of a heredoc, mode 0755.
    Script(Arc<str>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sharing {
    #[default]
    Shared,
    /// Who comes while it is in use gets another.
    Private,
    /// Who comes while it is in use waits.
    Locked,
}

/// COPY and ADD. The sources are the step's inputs, then the texts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Copy {
    pub texts: Vec<Text>,
    /// Absolute and clean. A link there is followed, inside the root.
    pub destination: String,
    /// Written with a `/` at the end: files go into it. Otherwise a file gets this name, unless a directory is there.
    pub into: bool,
    /// `--chown` as written; empty is 0:0. Names are looked up in the parent's file system.
    pub owner: String,
    pub mode: Option<Mode>,
    /// `--exclude`, relative to each source.
    pub exclude: Vec<String>,
    /// The layer depends on nothing below it.
    pub link: bool,
    /// The instruction is ADD.
    pub add: bool,
    /// The rules of the classic builder apply.
    pub classic: bool,
}

/// A heredoc that becomes a file of mode 0644.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Text {
    pub name: String,
    pub content: Arc<str>,
}

/// `--chmod`, for files and directories that are copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mode {
    Octal(u32),
    Symbolic(Vec<crate::chmod::Clause>),
}

/// WORKDIR: the directory and all missing parts of its path, mode 0755, belong to the user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Workdir {
    pub path: String,
    /// Empty: root.
    pub user: String,
}
