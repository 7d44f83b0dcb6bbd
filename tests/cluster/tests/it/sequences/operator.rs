//! Carries out steps with `shoal` and the stock CLI.

use super::Failure;
use super::laptop::Laptop;
use super::ledger::{Ack, Log, Pipe, Records, Rewind, Visits, parse_records};
use super::project::{Project, Role, Tool};
use super::site::Watch;
use super::steps::{Action, Interrupted, Outage, Place, Prune, SiteFault, Step, Victim};
use super::visitor::Visitor;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::run_ok;
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// Whether the command succeeded. A refusal is no failure.
pub type Outcome = Result<bool, Failure>;

pub struct Operator<'a> {
    pub cluster: &'a mut Cluster,
    pub laptop: &'a mut Laptop,
    pub visitor: Visitor,
    pub visits: Visits,
    pub watch: Watch,
    /// The faults that caused a long outage, which `shoal status` reported.
    pub reported: Vec<SiteFault>,
    pub project: Project,
    pub pipe: Pipe,
    /// Received, and not checked yet.
    pub acks: Vec<Ack>,
    /// By role.
    pub logs: [Log; 4],
    pub down: Option<usize>,
    pub via: usize,
    /// Data was deleted, so a volume may have several copies.
    pub has_diverged: bool,
    /// The output of the last command.
    pub output: String,
    /// The service and the contents of the last `backup run`.
    pub snapshot: Option<(String, Rewind)>,
    pub directory: PathBuf,
    pub interrupt_after: Option<usize>,
    /// Applies to the next command, once it has printed so many lines.
    pub kill_after: Option<(Victim, usize)>,
    /// The labels that protect the database, and that the operator has not ended.
    pub protection: BTreeSet<&'static str>,
    backup: Option<Records>,
}

impl<'a> Operator<'a> {
    /// With `has_folder`, the first checkout's `./data` exists and has a file.
    pub fn new(cluster: &'a mut Cluster, laptop: &'a mut Laptop, stack: String, has_folder: bool) -> Self {
        let directory = cluster.world.dir().join(&stack);
        let ledger = directory.join("ledger");
        fs::create_dir_all(&ledger).unwrap();
        let project = Project::new(stack, directory.join("checkout"), &ledger);
        if has_folder {
            fs::create_dir(project.checkout.join("data")).unwrap();
            fs::write(project.checkout.join("data/README"), "records\n").unwrap();
        }
        let root = run_ok(&mut laptop.client(Tool::Shoal, 0, "ingress ca"));
        Operator {
            visitor: Visitor::start(&laptop.host, &cluster.hosts, project.host_name(), &root),
            visits: Visits::default(),
            watch: Watch::new(),
            reported: Vec::new(),
            cluster,
            laptop,
            project,
            pipe: Pipe::create(&ledger),
            acks: Vec::new(),
            logs: Default::default(),
            down: None,
            via: 0,
            has_diverged: false,
            output: String::new(),
            directory,
            snapshot: None,
            backup: None,
            interrupt_after: None,
            kill_after: None,
            protection: BTreeSet::new(),
        }
    }

    pub fn perform(&mut self, step: Step) -> Outcome {
        self.via = (step.via + usize::from(self.down == Some(step.via))) % 3;
        let stack = self.project.stack.clone();
        match step.action {
            Action::Deploy(tool) => self.deploy(tool, "--detach"),
            Action::Edit(role) => self.edit(role),
            Action::Rename { role, prune } => self.rename(role, prune),
            Action::Scale(role, replicas) => self.scale(role, replicas),
            Action::Remove(tool) => self.run(tool, &format!("stack rm --detach {stack}")),
            Action::RemoveAndDeploy(tool) => {
                self.run(tool, &format!("stack rm --detach {stack}"))?;
                self.deploy(Tool::Shoal, "--detach")
            }
            Action::RenameVolume(tool) => self.rename_volume(tool),
            Action::SecondStack(tool) => self.deploy_second_stack(tool),
            Action::NewCheckout => {
                self.project.checkout.as_mut_os_string().push("+");
                fs::create_dir(&self.project.checkout).unwrap();
                self.deploy(Tool::Shoal, "--detach")
            }
            Action::Rollback => self.run(Tool::Shoal, &format!("stack rollback --detach {stack}")),
            Action::RollbackService(role) => self.run(
                Tool::Docker,
                &format!("service rollback --detach {}", self.project.service(role)),
            ),
            Action::Drain { node, move_volumes } => self.drain(node, move_volumes),
            Action::Activate => self.activate(),
            Action::Move(target) => self.move_replica(target),
            Action::Backup => self.back_up(),
            Action::Restore(target) => self.restore(target),
            Action::Prune(node, kind) => self.prune(node, kind),
            Action::Interrupt(command, lines) => {
                self.interrupt_after = Some(lines);
                self.start_interrupted(command)
            }
            Action::Down(node, outage) => self.take_down(node, outage),
            Action::Protect(step) => self.protect(step),
            Action::Data(step) => self.change_data(step),
            Action::BreakSite(fault) => self.break_site(fault),
            Action::UpdateImpossibly(change) => self.update_impossibly(change),
            Action::Release(release) => self.release(release),
            Action::LoseManagers => self.lose_managers(),
            Action::Up => self.bring_up(),
        }
    }

    /// The target has the stack's name.
    pub fn add_backup_target(&mut self) -> Outcome {
        let store = self.directory.join("store");
        fs::create_dir(&store).unwrap();
        fs::write(self.directory.join("input"), "").unwrap();
        self.run(
            Tool::Shoal,
            &format!(
                "backup target add {0} {1} --key-file {1}.key",
                self.project.stack,
                store.display()
            ),
        )
    }

    pub fn deploy(&mut self, tool: Tool, options: &str) -> Outcome {
        self.deploy_file(
            tool,
            options,
            &self.project.file(tool),
            &self.project.stack.clone(),
        )
    }

    pub fn deploy_file(
        &mut self,
        tool: Tool,
        options: &str,
        file: &serde_json::Value,
        stack: &str,
    ) -> Outcome {
        fs::write(self.directory.join("input"), file.to_string()).unwrap();
        self.run(
            tool,
            &format!("stack deploy --resolve-image never {options} -c - {stack}"),
        )
    }

    pub fn edit(&mut self, role: Role) -> Outcome {
        *self.project.edits.entry(role).or_default() += 1;
        self.deploy(Tool::Shoal, "--detach")
    }

    /// The operator undoes an edit that was refused.
    fn rename(&mut self, role: Role, prune: bool) -> Outcome {
        let before = self.project.renames.clone();
        *self.project.renames.entry(role).or_default() += 1;
        let done = self.deploy(Tool::Shoal, if prune { "--detach --prune" } else { "--detach" })?;
        if !done {
            self.project.renames = before;
        }
        Ok(done)
    }

    pub fn scale(&mut self, role: Role, replicas: u32) -> Outcome {
        self.run(
            Tool::Docker,
            &format!("service scale --detach {}={replicas}", self.project.service(role)),
        )
    }

    fn drain(&mut self, node: Place, move_volumes: bool) -> Outcome {
        let node = self.host_name(node);
        match move_volumes {
            true => self.run(Tool::Shoal, &format!("node drain --move-volumes {node}")),
            false => self.run(Tool::Docker, &format!("node update --availability drain {node}")),
        }
    }

    pub fn activate(&mut self) -> Outcome {
        let mut done = true;
        for node in self.unavailable_nodes()? {
            done &= self.run(
                Tool::Docker,
                &format!("node update --availability active host{}", node + 1),
            )?;
        }
        Ok(done)
    }

    fn move_replica(&mut self, target: Place) -> Outcome {
        let line = format!(
            "service move {}.1 {}",
            self.project.service(target.0),
            self.host_name(target)
        );
        self.run(Tool::Shoal, &line)
    }

    fn start_interrupted(&mut self, command: Interrupted) -> Outcome {
        match command {
            Interrupted::Deploy => {
                self.project.edit_all();
                self.deploy(Tool::Shoal, "")
            }
            Interrupted::Move(target) => self.move_replica(target),
            Interrupted::Drain(node) => self.drain(node, true),
        }
    }

    fn back_up(&mut self) -> Outcome {
        let (archive, node) = (
            self.directory.join("backup.tar"),
            self.host_name(Place(Role::Db, 0)),
        );
        let line = format!(
            "volume backup --live -o {} {node}/{}_own",
            archive.display(),
            self.project.stack
        );
        let done = self.run(Tool::Shoal, &line)?;
        if done {
            let file = run_ok(
                Command::new("tar")
                    .arg("-xOf")
                    .arg(archive)
                    .args(["--no-anchored", "db"]),
            );
            self.backup = Some(parse_records(&file));
        }
        Ok(done)
    }

    fn restore(&mut self, target: Option<Place>) -> Outcome {
        if self.backup.is_none() && !self.back_up()? {
            return Ok(false);
        }
        self.scale(Role::Db, 0)?;
        self.settle(true)?;
        let node = target
            .map(|node| format!("{}/", self.host_name(node)))
            .unwrap_or_default();
        let archive = self.directory.join("backup.tar");
        let line = format!(
            "volume restore --force -i {} {node}{}_own",
            archive.display(),
            self.project.stack
        );
        let done = self.run(Tool::Shoal, &line)?;
        if done {
            // A task on a node that is down may still write to the copy that the user has now replaced.
            if self.down == Some(self.host(Place(Role::Db, 0))) {
                self.logs[Role::Db as usize].abandon_writer();
            }
            self.logs[Role::Db as usize].is_forced = true;
            self.logs[Role::Db as usize].restore(self.backup.clone().unwrap_or_default());
        }
        self.scale(Role::Db, 1)?;
        Ok(done)
    }

    fn prune(&mut self, node: Place, kind: Prune) -> Outcome {
        let node = self.host(node);
        if self.down == Some(node) {
            return Ok(false);
        }
        self.via = node;
        let held = Role::ALL.map(|role| self.has_copy(self.via, role));
        let line = match kind {
            Prune::AnonymousVolumes => "volume prune --force",
            Prune::AllVolumes => "volume prune --force --all",
            Prune::System => "system prune --force --volumes",
        };
        if matches!(kind, Prune::AllVolumes) {
            self.forget_volume(node);
        }
        let done = self.run(Tool::Docker, line)?;
        // Only `--all` asks for the deletion of named volumes, and only of those that no container uses.
        for role in Role::ALL {
            if matches!(kind, Prune::AllVolumes) && held[role as usize] && !self.has_copy(self.via, role) {
                println!("    the user has deleted the records of {role:?}");
                self.logs[role as usize].abandon(Records::new());
                self.has_diverged = true;
            }
        }
        Ok(done)
    }

    /// Answers the question which copy is current. If the users of one volume were apart, the worker's records are given up.
    pub fn choose_copies(&mut self) -> Result<(), Failure> {
        let stack = self.project.stack.clone();
        self.run(Tool::Shoal, &format!("stack rm {stack}"))?;
        self.settle(true)?;
        for (role, volume) in [(Role::Db, "own"), (Role::Api, "common")] {
            let last = self.host(Place(role, 0));
            let node = (last..last + 3)
                .map(|node| node % 3)
                .find(|node| self.has_copy(*node, role));
            let Some(node) = node else { continue };
            self.run(
                Tool::Shoal,
                &format!("volume use host{}/{stack}_{volume}", node + 1),
            )?;
            if role == Role::Api && !self.has_copy(node, Role::Worker) {
                self.logs[Role::Worker as usize].abandon(Records::new());
            }
        }
        Ok(())
    }

    /// One node at a time, so that the managers keep their quorum.
    pub fn take_down(&mut self, node: Place, outage: Outage) -> Outcome {
        if self.down.is_some() {
            return Ok(false);
        }
        let node = self.host(node);
        (self.down, self.via) = (Some(node), (node + 1) % 3);
        let host = &mut self.cluster.hosts[node];
        match outage {
            Outage::Shutdown => drop(host.shut_down()),
            Outage::Crash => host.crash(),
            Outage::DaemonKilled => host.kill(),
        }
        self.await_node(node, false).map(|()| true)
    }

    pub fn bring_up(&mut self) -> Outcome {
        let Some(node) = self.down.take() else {
            return Ok(false);
        };
        self.cluster.hosts[node].start();
        self.laptop.ensure_sshd(&self.cluster.hosts[node]);
        self.watch.record_action();
        self.await_node(node, true).map(|()| true)
    }

    pub fn host(&self, Place(role, offset): Place) -> usize {
        let last = &self.logs[role as usize].host;
        let home = (0..3).find(|index| *last == format!("host{}", index + 1));
        (home.unwrap_or(0) + offset) % 3
    }

    pub fn host_name(&self, place: Place) -> String {
        format!("host{}", self.host(place) + 1)
    }

    /// Whether a volume on the node's disk has all acknowledged records of `role`.
    pub fn has_copy(&self, node: usize, role: Role) -> bool {
        let volumes = fs::read_dir(self.cluster.hosts[node].data_root().join("volumes"));
        let mut files = (volumes.into_iter().flatten().flatten())
            .filter_map(|volume| fs::read_to_string(volume.path().join("_data").join(role.name())).ok());
        files.any(|file| parse_records(&file).starts_with(&self.logs[role as usize].acked))
    }
}
