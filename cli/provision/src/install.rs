//! Copies a package to a host, tries its programs, and installs it.

use crate::host::Host;
use crate::release::Release;
use anyhow::{Context, Result, bail};
use shoal_node_core_provision::{Build, Package};
use std::time::{Duration, Instant};
use tokio::io::AsyncSeekExt;

/// Includes the wait for another package manager.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(1800);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

const RECEIVE: &str = r#"
enter_scratch
cat >part || die "fix: free some space in ${PWD%/*}"
[ "$(sha256sum <part)" = "$2  -" ] || die "the copy has a wrong checksum"
mv part "$1""#;

const WAIT: &str = r#"
if [ -e "$INSTALL_LOCK" ] && ! timeout 5 flock "$INSTALL_LOCK" true; then
  echo "installing: $(tail -n 1 "$INSTALL_LOG")"
fi"#;

const RESULT: &str = r#"[ "$(cat "$INSTALL_LOCK")" = "$1" ] || die "$(tail -n 12 "$INSTALL_LOG")
fix: remove the cause; the whole output is in $INSTALL_LOG"
sed -n 's/^shoal-warning:/warning:/p' "$INSTALL_LOG""#;

/// A package's programs in a temporary directory of the host.
#[derive(Clone)]
pub struct Unpacked {
    /// The path of `shoal`, with `shoald` beside it.
    pub shoal: String,
    pub build: Build,
    pub feature_level: u32,
}

impl Host {
    /// Copies the package, unless it is there, and verifies the copy. The host deletes it when the connection ends.
    pub async fn upload(&self, release: &Release, package: &Package) -> Result<()> {
        let name = package.file.as_str();
        if self
            .run(r#"enter_scratch; [ -e "$1" ] || echo missing"#, &[name])
            .await?
            .is_empty()
        {
            return Ok(());
        }
        let file = tokio::fs::File::open(release.fetch(name).await?).await?;
        let length = file.metadata().await?.len();
        // The two handles share their position.
        let mut position = file.try_clone().await?;
        self.report(format_args!("copying {name} ({} MB)", length.div_ceil(1_000_000)));
        let args = [name, &package.sha256];
        let mut copy = std::pin::pin!(self.stream(RECEIVE, &args, file, length));
        let mut shown = 0;
        loop {
            if let Ok(output) = tokio::time::timeout(REPORT_INTERVAL, &mut copy).await {
                return output?
                    .checked()
                    .map(drop)
                    .with_context(|| format!("could not copy {name}"));
            }
            let percent = position.stream_position().await? * 10 / length.max(1) * 10;
            if std::mem::replace(&mut shown, percent) != percent {
                self.report(format_args!("copying: {percent}%"));
            }
        }
    }

    /// Uploads and unpacks the package without installing it. Fails if its daemon cannot run on this host.
    pub async fn unpack(&self, release: &Release, package: &Package) -> Result<Unpacked> {
        self.upload(release, package).await?;
        let failed = || format!("could not use {}", package.file);
        let args = [package.format.name(), &package.file];
        let text = self
            .run(include_str!("scripts/unpack.sh"), &args)
            .await
            .with_context(failed)?;
        let unpacked = text.split_once('\n').and_then(|(shoal, version)| {
            Some(Unpacked {
                shoal: shoal.into(),
                build: Build::parse(version)?,
                feature_level: Build::feature_level(version),
            })
        });
        unpacked
            .context("its shoald does not print a version")
            .with_context(failed)
    }

    /// Uploads and installs the package, over any other version. The installer continues if the connection ends.
    /// It restarts a running daemon, but success does not mean that the daemon works.
    pub async fn install(&self, release: &Release, package: &Package) -> Result<()> {
        self.upload(release, package).await?;
        self.wait_for_installer().await?;
        self.report(format_args!("installing {}", package.file));
        let install = async {
            let args = [
                package.format.name(),
                &package.file,
                &package.sha256,
                include_str!("scripts/install.sh"),
            ];
            self.run(include_str!("scripts/detach.sh"), &args).await?;
            if let Err(error) = self.wait_for_installer().await {
                self.report(format_args!("{error:#}; trying once more"));
                self.wait_for_installer().await?;
            }
            self.run(RESULT, &[&package.sha256]).await
        };
        install
            .await
            .map(|warnings| warnings.lines().for_each(|line| self.report(line)))
            .with_context(|| format!("could not install {}", package.file))
    }

    pub(crate) async fn wait_for_installer(&self) -> Result<()> {
        let (start, mut shown) = (Instant::now(), String::new());
        while start.elapsed() < INSTALL_TIMEOUT {
            let line = self.run(WAIT, &[]).await?;
            if line.is_empty() {
                return Ok(());
            }
            if line != shown && !line.ends_with(':') {
                // Package managers redraw their line.
                self.report(line.rsplit('\r').next().unwrap_or_default());
                shown = line;
            }
        }
        bail!("the installer still runs after {INSTALL_TIMEOUT:?}: see /var/log/shoal-install.log")
    }
}
