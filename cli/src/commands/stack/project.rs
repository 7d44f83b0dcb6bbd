//! The client's side of a project: its resolved document, and the files and variables that it refers to.

use super::compose::Compose;
use super::{git, inputs};
use crate::commands::build::Withheld;
use crate::parse::{list, text};
use crate::settings;
use anyhow::{Context, Result, ensure};
use clap::ArgMatches;
use shoal_cli_platform::file::attributes;
use shoal_cli_platform::path::{canonical, from_linux, to_linux};
use shoal_node_core_compose::inputs::Inputs;
use shoal_node_core_compose::{
    DOCUMENT_BYTES_MAX, Document, FILE_BYTES_MAX, File, NOT_A_FILE, Sources, unset,
};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::{Path, PathBuf};

const FILE_NAMES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yaml",
    "docker-compose.yml",
];

/// In Compose's order.
const OVERRIDE_NAMES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

pub struct Project {
    pub name: String,
    pub document: Document,
    pub directory: PathBuf,
    pub compose: Compose,
    /// Has the variables of the project, but not its files.
    environment: Compose,
    /// The document with its paths as they were written.
    relative: OnceCell<Option<Document>>,
    origin: OnceCell<Option<String>>,
    /// Whether Compose can read the project again.
    is_repeatable: bool,
    all_secret_files: OnceCell<BTreeMap<PathBuf, String>>,
    /// The variables that the files use and that are not set.
    pub unset: Vec<String>,
    /// None if they are unknown, as in a document that is resolved already.
    pub inputs: Option<Inputs>,
}

impl Project {
    pub fn load(m: &ArgMatches) -> Result<Project> {
        let files = list(m, "compose-file");
        let options = |id, flag| {
            list(m, id)
                .into_iter()
                .map(move |value| format!("--{flag}={value}"))
        };
        let mut compose = Compose::default();
        compose.options.extend(options("compose-file", "file"));
        compose.options.extend(
            ["env-file", "profile", "project-directory"]
                .into_iter()
                .flat_map(|id| options(id, id)),
        );
        // A stack's name may have capitals, and a project's may not.
        compose
            .options
            .extend(options("name", "project-name").map(|option| option.to_lowercase()));
        if files.iter().any(|file| file == "-") {
            let bytes = read_bounded(std::io::stdin(), DOCUMENT_BYTES_MAX)
                .context("could not read standard input")?;
            ensure!(!bytes.is_empty(), "standard input is empty");
            ensure!(
                bytes.len() <= DOCUMENT_BYTES_MAX,
                "standard input is larger than {} MiB",
                DOCUMENT_BYTES_MAX >> 20
            );
            compose.input = shoal_api_types::text::decode(bytes).context("could not read standard input")?;
        }
        let directory = directory(m, &files).context("could not find the project's directory")?;
        let mut environment = Compose::default();
        environment.options.extend(options("env-file", "env-file"));
        environment.options.extend([
            "--file=-".into(),
            format!("--project-directory={}", directory.display()),
        ]);
        let mut is_repeatable = false;
        let ((mut document, unset), inputs, relative) = match Document::parse(&compose.input) {
            Ok(document) if files.len() == 1 && document.is_resolved() => {
                ((document, Vec::new()), None, OnceCell::from(None))
            }
            _ => {
                let own_files = || read_files(&files, &directory, &compose.input);
                let env_files = list(m, "env-file");
                let paths = files.iter().chain(&env_files).map(PathBuf::from);
                is_repeatable = !paths.chain([directory.join(".env")]).any(|path| is_pipe(&path));
                let read = || inputs::read(&compose, &environment, &directory, own_files);
                let (loaded, inputs) = std::thread::scope(|scope| {
                    let reader = scope.spawn(move || is_repeatable.then(read).flatten());
                    (compose.load(), reader.join().ok().flatten())
                });
                (loaded?, inputs, OnceCell::new())
            }
        };
        // The rules for binds, here and on the nodes, know only Linux paths.
        let mut mapped = BTreeSet::new();
        document.map_bound_paths(|path| {
            let linux = to_linux(path);
            mapped.extend((linux != path).then(|| (path.to_owned(), linux.clone())));
            linux
        });
        let project = Project {
            name: text(m, "name")
                .or(document.text("name"))
                .unwrap_or_default()
                .into(),
            directory,
            environment,
            document,
            compose,
            relative,
            origin: OnceCell::new(),
            is_repeatable,
            all_secret_files: OnceCell::new(),
            unset,
            inputs,
        };
        for (path, linux) in mapped.iter().filter(|(_, linux)| !project.is_in_project(linux)) {
            eprintln!(
                "warning: {path} is outside the project and is not sent: tasks bind their node's {linux}, which is the same folder only in `shoal machine`"
            );
        }
        Ok(project)
    }

    /// Identifies the project across checkouts, if git can.
    pub fn origin(&self) -> Option<&str> {
        self.origin
            .get_or_init(|| git::origin(&self.directory))
            .as_deref()
    }

    /// Whether it is certain that no argument, file or variable names the stack.
    pub fn has_only_folders_name(&self, m: &ArgMatches) -> bool {
        let folder = self.directory.file_name().unwrap_or_default();
        let mut folder = folder.to_string_lossy().to_lowercase();
        folder.retain(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
        let named = list(m, "compose-file");
        let has_no_name = |file: &String| Document::parse(file).is_ok_and(|it| it.text("name").is_none());
        text(m, "name").is_none()
            && folder.trim_start_matches(['-', '_']) == self.name
            && !named.iter().any(|file| is_pipe(Path::new(file)))
            && read_files(&named, &self.directory, &self.compose.input)
                .is_some_and(|files| files.iter().all(has_no_name))
            // Compose may define it too, but as the name of the look-up's own project.
            && self.variable("COMPOSE_PROJECT_NAME").as_ref() != Ok(&self.name)
    }

    /// The stack's name without the argument `STACK`. None if the project cannot be read again.
    pub fn own_name(&self, m: &ArgMatches) -> Option<String> {
        let named = list(m, "compose-file").into_iter().chain(list(m, "env-file"));
        let mut paths = named.map(PathBuf::from).chain([self.directory.join(".env")]);
        if paths.any(|path| is_pipe(&path)) {
            return None;
        }
        let mut compose = self.compose.clone();
        compose
            .options
            .retain(|option| !option.starts_with("--project-name="));
        let document = compose.resolve(&["config"]).ok()?;
        document.text("name").map(str::to_owned)
    }

    /// The override file that Compose has read although nobody named it.
    pub fn implicit_override(&self, m: &ArgMatches) -> Option<&'static str> {
        let found = OVERRIDE_NAMES
            .into_iter()
            .find(|name| self.directory.join(name).exists());
        found.filter(|_| list(m, "compose-file").is_empty() && self.variable("COMPOSE_FILE").is_err())
    }

    /// The keys of the secrets that are read from files, by canonical path.
    pub fn secret_files(&self) -> BTreeMap<PathBuf, String> {
        self.secret_files_of(&self.document)
    }

    /// Includes the secrets that Compose omits, such as those of other profiles.
    pub fn all_secret_files(&self) -> &BTreeMap<PathBuf, String> {
        self.all_secret_files.get_or_init(|| {
            // Compose 2.26.0 lacks the first flag.
            let commands = [["--all-resources", "config"], ["config", "--no-interpolate"]];
            let mut commands = commands.iter().filter(|_| self.is_repeatable);
            let whole = commands.find_map(|args| self.compose.resolve(args).ok());
            let documents = whole.iter().chain([&self.document]);
            documents
                .flat_map(|document| self.secret_files_of(document))
                .collect()
        })
    }

    /// The files that no build context has.
    pub fn withheld_files(&self) -> Withheld {
        Withheld::new(self.all_secret_files().keys().cloned().collect())
    }

    fn secret_files_of(&self, document: &Document) -> BTreeMap<PathBuf, String> {
        let mut files = BTreeMap::new();
        for (key, path) in document.secret_files() {
            if let Ok(real) = canonical(self.directory.join(from_linux(path))) {
                files.insert(real, key.to_owned());
            }
        }
        files
    }

    /// The project with markers as the values of these variables. A marker is no valid number, so after a failure each
    /// variable is tried alone.
    pub fn marked(&self, names: &[String]) -> Vec<Document> {
        let all: Vec<_> = (names.iter().cloned()).zip((0..).map(unset::marker)).collect();
        let resolve = |variables: &[(String, String)]| {
            let compose = Compose {
                variables: variables.to_vec(),
                ..self.compose.clone()
            };
            compose.resolve(&["config"]).ok()
        };
        match all.len() {
            0 => Vec::new(),
            _ => resolve(&all).map_or_else(|| all.chunks(1).filter_map(resolve).collect(), |one| vec![one]),
        }
    }

    /// The source of a bind as the file has it, if that is not absolute.
    pub fn written(&self, path: &str) -> Option<&str> {
        let written = self
            .relative
            .get_or_init(|| self.compose.resolve(&["config", "--no-path-resolution"]).ok());
        let mut relative = written
            .iter()
            .flat_map(Document::binds)
            .filter(|(.., source)| !Path::new(source).has_root());
        let found = relative
            .find(|&(service, target, _)| self.document.binds().any(|bind| bind == (service, target, path)));
        found.map(|(.., source)| source)
    }
}

/// The stack that the command names, or else that of the project in the working directory.
pub fn stack_name(m: &ArgMatches) -> Result<String> {
    if let Some(name) = text(m, "name") {
        return Ok(name.into());
    }
    let document = Compose::default()
        .resolve(&["config"])
        .context("name a stack, or run this in its project's directory")?;
    Ok(document.text("name").unwrap_or_default().into())
}

fn directory(m: &ArgMatches, files: &[String]) -> std::io::Result<PathBuf> {
    let here = std::env::current_dir()?;
    let first = files
        .first()
        .map(PathBuf::from)
        .or_else(|| std::env::split_paths(&settings::env("COMPOSE_FILE")?).next());
    let directory = match (text(m, "project-directory"), first) {
        (Some(given), _) => here.join(given),
        (None, Some(file)) => here.join(file).with_file_name(""),
        (None, None) => here
            .ancestors()
            .find(|dir| FILE_NAMES.iter().any(|name| dir.join(name).exists()))
            .unwrap_or(&here)
            .into(),
    };
    Ok(canonical(&directory).unwrap_or(directory))
}

/// It can be read only once, as with `-c <(...)`.
fn is_pipe(path: &Path) -> bool {
    path != Path::new("/dev/null") && path.metadata().is_ok_and(|it| !it.is_file() && !it.is_dir())
}

/// The files that are named, or else those that Compose finds. `input` is the text of `-`.
fn read_files(named: &[String], directory: &Path, input: &str) -> Option<Vec<String>> {
    let find = |names: [&str; 4]| {
        names
            .into_iter()
            .map(|name| directory.join(name))
            .find(|path| path.exists())
    };
    let paths: Vec<PathBuf> = match settings::env("COMPOSE_FILE") {
        _ if !named.is_empty() => named.iter().map(PathBuf::from).collect(),
        Some(paths) => std::env::split_paths(&paths).collect(),
        None => [Some(find(FILE_NAMES)?), find(OVERRIDE_NAMES)]
            .into_iter()
            .flatten()
            .collect(),
    };
    let read = |path: &PathBuf| match path.to_str() {
        Some("-") => Some(input.to_owned()),
        _ => std::fs::read_to_string(path).ok(),
    };
    paths.iter().map(read).collect()
}

impl Sources for Project {
    fn file(&self, path: &str) -> Result<File, String> {
        if path == "/dev/null" {
            return Ok(File {
                data: Vec::new(),
                mode: 0o020666,
                owner: (0, 0),
            });
        }
        let read = |path: PathBuf| {
            let found = path.metadata()?;
            // Opening a FIFO would block.
            if !found.is_file() {
                return Err(std::io::Error::other(NOT_A_FILE));
            }
            Ok(File {
                data: read_bounded(std::fs::File::open(path)?, FILE_BYTES_MAX)?,
                mode: attributes(&found).mode,
                owner: attributes(&found).owner,
            })
        };
        read(self.directory.join(from_linux(path))).map_err(|why| format!("could not read {path}: {why}"))
    }

    /// Compose does not print these values, but it can be made to look one up in the project's `.env`.
    fn variable(&self, name: &str) -> Result<String, String> {
        let from_env_file = || self.environment.interpolate(&[format!("${{{name}?}}")])?.pop();
        std::env::var(name)
            .ok()
            .or_else(from_env_file)
            .ok_or_else(|| format!("the variable {name} is not set: export it, or add it to .env"))
    }

    fn is_in_project(&self, path: &str) -> bool {
        let real = from_linux(path)
            .ancestors()
            .find_map(|above| canonical(above).ok())
            .unwrap_or_default();
        if !Path::new(path).has_root()
            || (self.directory.parent().is_some() && real.starts_with(&self.directory))
        {
            return true;
        }
        // Such as `../shared`.
        self.written(path).is_some()
    }
}

/// Reads one byte more than `max`, so that the caller can refuse what is too long.
fn read_bounded(from: impl Read, max: usize) -> std::io::Result<Vec<u8>> {
    let mut data = Vec::new();
    from.take(max as u64 + 1).read_to_end(&mut data)?;
    Ok(data)
}
