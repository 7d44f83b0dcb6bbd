//! `machine start` and `machine upgrade`.

use crate::context;
use crate::machine::{ABSENT, Machine, VOLUMES_FILE, engine_version, lock};
use crate::program::output;
use crate::provider::local_path;
use anyhow::{Context, Error, Result, bail, ensure};
use shoal_cli_provision::Release;
use shoal_node_core_machine::guest::Installed;
use shoal_node_core_machine::{Resources, State};
use shoal_node_core_provision::{Format, Package};
use std::fs::File;
use std::path::PathBuf;

impl Machine {
    /// Needs the release only until Shoal is installed, so later starts work offline.
    pub async fn start(&self, from: Option<&str>, resources: Resources) -> Result<()> {
        ensure!(
            !cfg!(windows) || resources == Resources::default(),
            "all WSL distributions share their CPUs and memory, and their disks grow as needed: set limits in %USERPROFILE%\\.wslconfig"
        );
        let _lock = lock()?;
        context::ensure_available(&self.contexts)?;
        let (mut release, mut image) = (None, None);
        if matches!(self.provider.state()?, State::Absent | State::DataOnly) {
            // A missing or damaged file is found before anything is created.
            let release = release.insert(Release::open(from).await?);
            if self.provider.needs_image() {
                image = Some(fetch_image(release).await?);
            } else {
                fetch_package(release, host_architecture()).await?;
            }
            println!(
                "Creating the machine with {} (experimental)",
                self.provider.name()
            );
        }
        let installed = self.boot(resources, image)?;
        match (&installed.version, release) {
            (None, Some(release)) => self.install(&release, &installed).await?,
            (None, None) => self.install(&Release::open(from).await?, &installed).await?,
            (Some(version), release) => {
                if from.is_some() && release.is_none() {
                    eprintln!(
                        "WARNING: --from has no effect: the machine has Shoal {version}, which `shoal machine upgrade` replaces"
                    );
                }
                output(&mut self.guest("start")).context("could not start the engine")?;
            }
        }
        self.publish().await
    }

    /// Installs a package in the existing machine, which restarts the daemon but no container.
    pub async fn upgrade(&self, from: Option<&str>) -> Result<()> {
        let _lock = lock()?;
        context::ensure_available(&self.contexts)?;
        ensure!(
            !matches!(self.provider.state()?, State::Absent | State::DataOnly),
            ABSENT
        );
        let release = Release::open(from).await?;
        let installed = self.boot(Resources::default(), None)?;
        self.install(&release, &installed).await?;
        self.publish().await
    }

    fn boot(&self, resources: Resources, image: Option<PathBuf>) -> Result<Installed> {
        self.provider.boot(resources, image.as_deref())?;
        let _ = std::fs::remove_file(local_path(VOLUMES_FILE)?);
        let text = output(&mut self.guest("installed"))
            .context("could not reach the machine (repeat the command when it has booted)")?;
        Installed::parse(&text).with_context(|| format!("could not read the machine's version from {text:?}"))
    }

    /// The package goes through standard input, so it need not be in a shared folder.
    async fn install(&self, release: &Release, installed: &Installed) -> Result<()> {
        let (package, path) = fetch_package(release, &installed.architecture).await?;
        println!("Installing Shoal {}", package.version);
        output(
            self.guest("install")
                .arg(&package.sha256)
                .stdin(File::open(path)?),
        )
        .with_context(|| format!("could not install and start {}", package.file))?;
        Ok(())
    }

    async fn publish(&self) -> Result<()> {
        let endpoint = self.provider.endpoint()?;
        let version = engine_version(&endpoint)
            .await
            .context("could not connect to the machine (stop it, and start it again)")?;
        println!("The machine is running Shoal {version} at {endpoint}");
        context::save(&self.contexts, &endpoint)
    }
}

async fn fetch_package(release: &Release, architecture: &str) -> Result<(Package, PathBuf)> {
    let package = release
        .index()
        .package(&[Format::Deb], architecture)
        .map_err(Error::msg)?;
    let path = release.fetch(&package.file).await?;
    Ok((package, path))
}

async fn fetch_image(release: &Release) -> Result<PathBuf> {
    let suffix = format!("-{}.wsl", host_architecture());
    let files: Vec<&str> = release
        .index()
        .files()
        .filter(|file| file.ends_with(&suffix))
        .collect();
    match files[..] {
        [file] => release.fetch(file).await,
        _ => bail!(
            "{release} lists {} files shoal-VERSION{suffix} instead of one: name a complete release with --from",
            files.len()
        ),
    }
}

fn host_architecture() -> &'static str {
    // Windows on Arm runs the x86-64 client by emulation, but not WSL.
    let is_emulated =
        cfg!(windows) && std::env::var("PROCESSOR_IDENTIFIER").is_ok_and(|name| name.starts_with("ARM"));
    if cfg!(target_arch = "aarch64") || is_emulated {
        "arm64"
    } else {
        "amd64"
    }
}
