//! The calls of `limactl`.

use crate::program::{output, run};
use crate::provider::Provider;
use anyhow::{Context, Error, Result, ensure};
use shoal_cli_platform::{file, program};
use shoal_node_core_machine::lima::{DISK, Inventory, Step, settings, size, template};
use shoal_node_core_machine::{NAME, Resources, State};
use std::path::{Path, PathBuf};
use std::process::Command;

pub struct Lima(PathBuf);

impl Lima {
    pub fn find() -> Result<Lima> {
        let found = program::find("limactl").map(Lima);
        found.context(
            "could not find limactl: install Lima 2.0 or later, for example with `brew install lima`",
        )
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.0);
        command.args(args);
        command
    }

    fn run(&self, args: &[&str]) -> Result<()> {
        run(&mut self.command(args), "")
    }

    fn inventory(&self) -> Result<Inventory> {
        let instances = output(&mut self.command(&["list", "--json"]))?;
        let disks = output(&mut self.command(&["disk", "list", "--json"]))?;
        Inventory::parse(&instances, &disks).map_err(Error::msg)
    }

    /// This file exists from our creation of the disk to its first mount. Lima may format the disk only in that time.
    fn blank_marker(&self) -> Result<PathBuf> {
        let disk = self
            .inventory()?
            .disk
            .with_context(|| format!("`limactl disk list` does not show {DISK}"))?;
        Ok(Path::new(&disk.dir).join("shoal-blank"))
    }

    fn execute(&self, step: Step, resources: Resources) -> Result<()> {
        match step {
            Step::CreateDisk(bytes) => {
                self.run(&["disk", "create", DISK, "--size", &size(bytes), "--format", "raw"])?;
                file::replace(&self.blank_marker()?, b"").context("could not mark the data disk as new")
            }
            Step::UnlockDisk => self.run(&["disk", "unlock", DISK]),
            Step::GrowDisk(bytes) => self.run(&["disk", "resize", DISK, "--size", &size(bytes)]),
            Step::CreateInstance => run(
                &mut self.command(&["create", "--tty=false", "--name", NAME, "-"]),
                &template(),
            ),
            Step::Boot => {
                let settings = settings(resources, self.blank_marker()?.exists());
                self.run(&["start", "--tty=false", "--set", &settings, NAME])
            }
        }
    }
}

impl Provider for Lima {
    fn name(&self) -> &'static str {
        "Lima"
    }

    fn state(&self) -> Result<State> {
        Ok(self.inventory()?.state())
    }

    fn needs_image(&self) -> bool {
        false
    }

    fn boot(&self, resources: Resources, _: Option<&Path>) -> Result<()> {
        for step in self.inventory()?.plan_start(resources).map_err(Error::msg)? {
            self.execute(step, resources)
                .context("could not start the machine (repeat the command to continue)")?;
        }
        let marker = self.blank_marker()?;
        if marker.exists() {
            output(self.as_root().args(["mountpoint", &format!("/mnt/lima-{DISK}")])).context(
                "the data disk is not mounted yet (repeat the command when the machine has booted)",
            )?;
            std::fs::remove_file(&marker)
                .with_context(|| format!("could not remove {}", marker.display()))?;
        }
        Ok(())
    }

    fn endpoint(&self) -> Result<String> {
        let instance = self
            .inventory()?
            .instance
            .context("the Lima instance has disappeared")?;
        Ok(format!("unix://{}/sock/docker.sock", instance.dir))
    }

    fn as_root(&self) -> Command {
        self.command(&["shell", "--workdir", "/", NAME, "sudo"])
    }

    fn shell(&self, words: &[String]) -> Command {
        let mut command = self.command(&["shell", NAME]);
        command.args(words);
        command
    }

    fn power_off(&self, force: bool) -> Result<()> {
        run(
            self.command(&["stop"]).args(force.then_some("--force")).arg(NAME),
            "",
        )
    }

    fn delete(&self, keep_data: bool) -> Result<()> {
        if self.inventory()?.instance.is_some() {
            self.run(&["delete", "--tty=false", "--force", NAME])?;
        }
        if !keep_data && self.inventory()?.disk.is_some() {
            self.run(&["disk", "delete", DISK])?;
            // Lima skips such a disk without an error.
            ensure!(
                self.inventory()?.disk.is_none(),
                "the data disk {DISK} was kept, because another Lima instance refers to it"
            );
        }
        Ok(())
    }
}
