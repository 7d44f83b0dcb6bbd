//! Reads which variables and optional env files a project uses, and which of them have a value here.

use super::compose::Compose;
use shoal_node_core_compose::inputs::{Inputs, Source};
use std::path::Path;

/// `environment` looks up variables. `files` reads the project's own files, without those that they include or extend.
pub fn read(
    compose: &Compose,
    environment: &Compose,
    directory: &Path,
    files: impl FnOnce() -> Option<Vec<String>>,
) -> Option<Inputs> {
    let args = [
        "config",
        "--no-interpolate",
        "--no-normalize",
        "--no-path-resolution",
        "--no-consistency",
    ];
    let output = compose.run(&args).ok()?;
    let files = match output.status.success() {
        true => vec![String::from_utf8_lossy(&output.stdout).into_owned()],
        // Compose 2.26 rejects a variable in the place of a number.
        false => files()?,
    };
    Inputs::read(&files, |sources| {
        let text = |source: &Source| match source {
            Source::Variable(name) => format!("${{{name}:-}}"),
            Source::File(path) => path.clone(),
        };
        let mut values = environment.interpolate(&Vec::from_iter(sources.iter().map(text)))?;
        for (source, value) in sources.iter().zip(&mut values) {
            if matches!(source, Source::File(_)) && !has_content(&directory.join(value.as_str())) {
                value.clear();
            }
        }
        Some(values)
    })
}

/// A pipeline that writes a secret which was never stored leaves only a newline.
fn has_content(path: &Path) -> bool {
    path.metadata()
        .is_ok_and(|found| !found.is_file() || found.len() > 1)
}
