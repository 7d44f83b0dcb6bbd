//! The file of an `--output`: complete, or unchanged.

use crate::exit::{Exit, interruption};
use anyhow::{Context, Result};
use futures_util::TryStreamExt;
use shoal_api_client::ByteStream;
use shoal_cli_platform::file::{Access, Draft};
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

pub enum OutputFile {
    Draft(Draft),
    /// A device, a pipe or `/dev/stdout`, which a rename would destroy.
    Direct(File),
}

impl OutputFile {
    pub fn create(path: &Path, access: Access) -> Result<OutputFile> {
        let is_descriptor = path.is_symlink() && (path.starts_with("/dev") || path.starts_with("/proc"));
        let created = match is_descriptor || path.metadata().is_ok_and(|found| !found.is_file()) {
            true => File::create(path).map(OutputFile::Direct),
            false => Draft::with_access(path, access).map(OutputFile::Draft),
        };
        created.with_context(|| format!("could not create {}", path.display()))
    }

    pub fn writer(&mut self) -> &mut dyn Write {
        match self {
            OutputFile::Draft(draft) => draft,
            OutputFile::Direct(file) => file,
        }
    }

    pub fn commit(self) -> io::Result<()> {
        match self {
            OutputFile::Draft(draft) => draft.commit(),
            OutputFile::Direct(_) => Ok(()),
        }
    }
}

/// Writes a download to the file `name`.
pub async fn save(name: &str, access: Access, mut bytes: ByteStream) -> Result<()> {
    let mut file = OutputFile::create(name.as_ref(), access)?;
    let is_draft = matches!(file, OutputFile::Draft(_));
    let write = async move {
        while let Some(chunk) = bytes.try_next().await? {
            file.writer().write_all(&chunk)?;
        }
        anyhow::Ok(file.commit()?)
    };
    tokio::select! {
        written = write => written.with_context(|| format!("could not write {name}")),
        // Caught, so that the draft is removed.
        code = interruption(), if is_draft => Err(Exit(code, format!("interrupted: {name} was not written")).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::{StreamExt, stream};

    #[tokio::test]
    async fn a_cut_download_leaves_that_of_another_command() {
        let top = tempfile::tempdir().unwrap();
        let name = top.path().join("out").display().to_string();
        let mut other = OutputFile::create(name.as_ref(), Access::Default).unwrap();
        other.writer().write_all(b"good").unwrap();
        let cut = stream::once(async move {
            other.commit().unwrap();
            Err(io::Error::other("cut").into())
        });
        let bytes = stream::iter([Ok("half".into())]).chain(cut).boxed();
        assert!(save(&name, Access::Default, bytes).await.is_err());
        assert_eq!(std::fs::read_to_string(&name).unwrap(), "good");
        assert_eq!(std::fs::read_dir(top.path()).unwrap().count(), 1);
    }
}
