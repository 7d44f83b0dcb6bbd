//! A project's commit and origin, and the paths of a folder that git ignores. Only git knows all rules, and which files are tracked in spite of them.

use crate::commands::upload::walk;
use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The outermost ignored paths in `folder`; the empty path if that is all of it. Both arguments are canonical.
pub fn ignored(project: &Path, folder: &Path) -> Result<BTreeSet<String>> {
    let mut ignored = BTreeSet::new();
    let Some(repository) = folder.ancestors().find(|above| above.join(".git").exists()) else {
        return Ok(ignored);
    };
    let files = wanted_files(repository, folder)?;
    // Such as a project in a home directory whose repository ignores everything.
    if files.is_empty() && (!project.starts_with(repository) || wanted_files(repository, project)?.is_empty())
    {
        return Ok(ignored);
    }
    let folders: BTreeSet<&Path> = files.iter().flat_map(|file| file.ancestors().skip(1)).collect();
    walk(folder, |path, name, _| {
        let has_wanted = folders.contains(path);
        // Git lists no empty folder, ignored or not.
        let is_empty = || fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none());
        if !has_wanted && !files.contains(path) && !path.ends_with(".git") && !is_empty() {
            ignored.insert(name.to_string_lossy().into_owned());
        }
        Ok(has_wanted)
    })?;
    Ok(ignored)
}

/// The files and inner repositories in `folder` that are tracked, or could be added.
fn wanted_files(repository: &Path, folder: &Path) -> Result<BTreeSet<PathBuf>> {
    let output = git(repository)
        .args([
            "--literal-pathspecs",
            "ls-files",
            "-z",
            "--cached",
            "--others",
            "--exclude-standard",
            "--",
        ])
        .arg(Path::new(".").join(folder.strip_prefix(repository)?))
        .output()
        .context("could not run git")?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "git failed: {}",
        error.lines().next().unwrap_or_default()
    );
    let names = String::from_utf8(output.stdout).context("a file's name is not UTF-8")?;
    Ok(names
        .split_terminator('\0')
        .map(|name| repository.join(name))
        .collect())
}

/// The commit that is checked out, with `-dirty` if tracked files have changed. Empty without git or a repository.
pub fn commit(project: &Path) -> String {
    let described = git(project)
        .args(["describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"])
        .output();
    let described = described.ok().filter(|output| output.status.success());
    described.map_or_else(String::new, |output| {
        String::from_utf8_lossy(&output.stdout).trim().into()
    })
}

/// The first commit and the project's path in the repository, which all clones and forks have in common.
/// None in a shallow clone, and for a folder that is not committed.
pub fn origin(project: &Path) -> Option<String> {
    let ask = |args: &[&str]| {
        let output = git(project).args(args).output().ok()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        output.status.success().then_some(text)
    };
    let place = ask(&["rev-parse", "--is-shallow-repository", "--show-prefix", "HEAD:./"])?;
    let path = place.strip_prefix("false\n")?.lines().next()?;
    let first = ask(&["rev-list", "--first-parent", "--max-parents=0", "HEAD", "--"])?;
    Some(format!("{}/{path}", first.trim()))
}

fn git(directory: &Path) -> Command {
    let mut command = Command::new("git");
    command
        .current_dir(directory)
        // A hook that deploys has these set for another repository.
        .env_remove("GIT_DIR")
        .env_remove("GIT_WORK_TREE")
        .env_remove("GIT_INDEX_FILE")
        .stdin(Stdio::null());
    command
}
