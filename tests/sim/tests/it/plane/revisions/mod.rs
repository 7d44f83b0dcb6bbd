//! Sequences of deploys and rollbacks with bad versions, killed clients and killed leaders end with one whole revision serving.
//!
//! The planner, the applier and the rules of the history are the product's own. [`watch`] and [`oracle`] share no code with them.

mod cluster;
mod daemon;
mod file;
mod oracle;
mod stories;
mod watch;

use super::random::asked;
use anyhow::{Result, anyhow, bail, ensure};
use cluster::{Bug, Cluster, Leader};
use file::{File, STACK, Version, Versions, WEB, WORKER};
use oracle::{Case, Command, Remedy};
use shoal_api_types::access::Role;
use shoal_api_types::swarm::{RevisionOutcome, StackChange};
use shoal_node_core_compose::{history, plan, selection, translate, volumes};
use shoal_node_manager::convert;
use shoal_node_manager::stacks::{record, store};
use shoal_node_stacks::{Deploy, Rollback, api};
use shoal_tests_sim::plane::dice::Dice;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// No command takes longer.
const PATIENCE: Duration = Duration::from_secs(240);

/// How often each kind of event has happened.
type Seen = BTreeMap<String, u64>;

struct User<'a> {
    cluster: &'a Cluster,
    dice: Dice,
    file: File,
    /// Earlier files that work.
    files: Vec<File>,
    /// Numbers new images and requests.
    count: usize,
    seen: &'a mut Seen,
}

/// What became of a command.
#[derive(PartialEq, Eq, Debug)]
enum End {
    Succeeded,
    Returned,
    Needs(Remedy),
    Refused,
    /// Its client is gone, and the leader continues.
    Abandoned,
}

impl User<'_> {
    async fn live(&mut self) -> Result<()> {
        let steps = 3 + self.dice.below(asked("SHOAL_STEPS", 4) as usize);
        for step in 0.. {
            // The last command is followed to its end.
            let may_leave = step + 1 < steps;
            let good = oracle::good(&self.cluster.revisions());
            let end = match self.dice.below(10) {
                0 | 1 if !good.is_empty() => {
                    let to = self.dice.pick(&good).copied().filter(|_| self.dice.chance(50));
                    self.roll_back(to, may_leave).await?
                }
                2 if !good.is_empty() && may_leave && self.cluster.applying().is_none() => {
                    self.drift()?;
                    End::Succeeded
                }
                _ => {
                    self.edit(if step == 0 { 5 } else { 35 });
                    let mut only = Vec::from_iter(self.file.services.keys().cloned());
                    let is_named = step > 0 && may_leave && self.dice.chance(25);
                    only.retain(|_| is_named && self.dice.chance(40));
                    let keep_failed = self.dice.chance(10);
                    self.deploy(only, keep_failed, may_leave && step > 0).await?
                }
            };
            if let End::Needs(remedy) = end
                && (!may_leave || self.dice.chance(25))
            {
                self.apply(remedy).await?;
            }
            if end != End::Abandoned {
                sleep(Duration::from_secs(*self.dice.pick(&[0, 2, 10, 10, 70]).unwrap())).await;
            }
            if !may_leave && end != End::Refused {
                break;
            }
        }
        sleep(Duration::from_secs(20)).await;
        self.check()?;
        let mut revisions = self.cluster.revisions();
        revisions.retain(|it| it.outcome != RevisionOutcome::Unchanged);
        oracle::check_history(&revisions)?;
        let world = self.cluster.world();
        let serving = history::serving(&revisions, &store::live(&world.state, STACK));
        oracle::check_whole(&world, &revisions, serving)
    }

    fn note(&mut self, what: impl ToString) {
        *self.seen.entry(what.to_string()).or_default() += 1;
    }

    fn number(&mut self) -> usize {
        self.count += 1;
        self.count
    }

    /// A new version of the file, or an earlier one. A failed version may be tried again.
    fn edit(&mut self, bad: usize) {
        if self.file.services.values().all(Version::works) {
            self.files.push(self.file.clone());
        }
        let number = self.number();
        match self.dice.below(10) {
            0 => self.file = self.dice.pick(&self.files).unwrap().clone(),
            1 | 2 => {}
            3 => self.file.edit(&mut self.dice, number, bad),
            _ => {
                self.file.repair(&mut self.dice, number);
                let number = self.number();
                self.file.edit(&mut self.dice, number, bad);
            }
        }
    }

    /// `service update --image`, or `service scale`.
    fn drift(&mut self) -> Result<()> {
        let (name, number) = (*self.dice.pick(&[WEB, WORKER]).unwrap(), self.number());
        let mut world = self.cluster.world();
        let Some(service) = world.service(name) else {
            return Ok(());
        };
        let mut spec = convert::service::spec(&service.spec, false);
        let change = if self.dice.chance(25) {
            let replicas = 1 + self.dice.below(3) as u64;
            spec.mode.replicated.as_mut().unwrap().replicas = Some(replicas);
            format!("--replicas {replicas}")
        } else {
            let works = self.dice.chance(50);
            let image = Version::draw(&mut self.dice, name, works, number).image;
            spec.task_template.container_spec.as_mut().unwrap().image = image.clone();
            format!("--image {image}")
        };
        self.cluster.say(format!("$ service update {change} {name}"));
        self.note("drift");
        daemon::update(&mut world, &service, spec, false)
            .map_err(|(_, why)| anyhow!("an update was refused: {why}"))
    }

    async fn apply(&mut self, remedy: Remedy) -> Result<()> {
        self.note(format!("remedy {remedy:?}"));
        let end = match remedy {
            Remedy::RollBack => self.roll_back(None, false).await?,
            Remedy::DeployAgain => {
                let number = self.number();
                self.file.repair(&mut self.dice, number);
                self.deploy(Vec::new(), false, false).await?
            }
        };
        ensure!(
            end == End::Succeeded,
            "a remedy has failed: {remedy:?} ended as {end:?}"
        );
        Ok(())
    }

    /// The client's part of `shoal stack deploy`.
    async fn deploy(&mut self, only: Vec<String>, keep_failed: bool, may_leave: bool) -> Result<End> {
        let (is_whole, mut wanted) = (only.is_empty(), self.file.services.clone());
        wanted.retain(|name, _| is_whole || only.contains(name));
        // What a failure has left outside of the file is not the last deploy's to repair.
        let prune = is_whole && (!may_leave || self.dice.chance(50));
        let command = Command::Deploy {
            wanted,
            is_whole,
            prune,
            keep_failed,
        };
        self.cluster.say(format!("$ {command:?}"));
        let client = self.cluster.client(None);
        let (cluster, tasks) =
            tokio::try_join!(api::cluster(&client), api::up_to_date_tasks(&client, STACK))?;
        let (mut stack, findings) = translate(&self.file.document(), STACK, &cluster.nodes, &self.file);
        ensure!(
            findings.refusals.is_empty(),
            "the file was refused: {:?}",
            findings.refusals
        );
        stack.target.connected_node = "n1".into();
        selection::select(
            &mut stack,
            only.iter().map(|name| file::key(name).into()).collect(),
        )
        .unwrap();
        selection::narrow(&mut stack, &cluster);
        let plan = plan(&stack, &cluster, &tasks, prune);
        let mut request = volumes::request(&stack, &plan, &cluster);
        request.reserve = true;
        let planned = daemon::plan_volumes(&mut self.cluster.world(), &request);
        ensure!(
            planned.refusals.is_empty(),
            "the volumes were refused: {:?}",
            planned.refusals
        );
        if let Some(refusal) = plan.findings.refusals.first() {
            self.cluster.say(refusal);
            let is_allowed = !is_whole && refusal.to_string().contains("name it too");
            ensure!(is_allowed, "a deploy was refused: {refusal}");
            return Ok(End::Refused);
        }
        let deploy = Deploy {
            stack,
            prune,
            keep_failed,
            ..Deploy::default()
        };
        let change = StackChange {
            deploy: Some(serde_json::to_value(deploy)?),
            ..StackChange::default()
        };
        self.submit(&command, change, may_leave).await
    }

    async fn roll_back(&mut self, to: Option<u64>, may_leave: bool) -> Result<End> {
        let (cluster, command) = (self.cluster, Command::Rollback { to });
        cluster.say(format!("$ {command:?}"));
        let change = StackChange {
            to,
            ..StackChange::default()
        };
        let (revisions, live) = {
            let world = cluster.world();
            store::settled(&world.state, STACK, world.now)
        };
        let now = oracle::deployed(&cluster.world());
        let checked = async {
            let rollback = Rollback {
                target: &record::target(STACK, &revisions, &live, &change)?,
                leave_data: &[],
                role: Role::Admin,
            };
            let leader = Leader {
                cluster,
                revision: None,
            };
            leader
                .applier(&cluster.client(None))
                .check_rollback(&rollback)
                .await
        };
        match checked.await {
            Ok(_) => self.submit(&command, change, may_leave).await,
            Err(error) => {
                cluster.say(&error);
                let is_allowed = oracle::may_refuse(&revisions, to, &now, &error.to_string());
                ensure!(is_allowed, "a rollback was refused: {error}");
                Ok(End::Refused)
            }
        }
    }

    /// Stores the revision, follows it, and judges its outcome.
    async fn submit(&mut self, command: &Command, mut change: StackChange, may_leave: bool) -> Result<End> {
        let cluster = self.cluster;
        change.token = self.number().to_string();
        change.author.grant.role = Role::Admin;
        if cluster.applying().is_some() {
            self.note("takeover");
        }
        let before = oracle::deployed(&cluster.world());
        let is_stopped = cluster.world().state.services().iter().any(|it| it.stopped);
        let was_well = !is_stopped && before.values().all(Version::works);
        {
            let world = &mut *cluster.world();
            let found = record::found(&world.state, STACK, &change, world.now);
            daemon::store(world, found);
            let request = serde_json::to_string(&change)?;
            match record::begin(&world.state, STACK, &change, &request, world.now) {
                Ok((writes, _)) => daemon::store(world, writes),
                // The previous command has ended since the check.
                Err(error) if error.message.contains("nothing to roll back") => return Ok(End::Refused),
                Err(error) => bail!("a revision was refused: {error}"),
            }
        }
        let wanted: Versions = match command {
            Command::Deploy { wanted, .. } => wanted.clone(),
            Command::Rollback { .. } => oracle::stored(&cluster.applying().unwrap()),
        };
        cluster.watch.borrow_mut().asked.extend(wanted.clone());
        cluster.changed.notify_one();
        let term = cluster.term.get();
        let fuse = self.dice.below(24);
        cluster.fuse.set(self.dice.chance(50).then_some(fuse));
        if self.dice.chance(20) && !self.wait_at_most(20_000).await? {
            cluster.kill_leader();
        }
        let has_ended = match may_leave && self.dice.chance(25) {
            true => self.wait_at_most(10_000).await?,
            false => self.wait(PATIENCE).await?,
        };
        if cluster.term.get() > term {
            self.note("killed leader");
        }
        if !has_ended {
            cluster.say("the client is gone");
            return Ok(End::Abandoned);
        }
        let revisions = cluster.revisions();
        let own = revisions.last().unwrap();
        let result = own
            .result
            .clone()
            .map(|it| it.map(|text| text.0).map_err(|text| text.0));
        let (Ok(text) | Err(text)) = result.as_ref().unwrap();
        cluster.say(format!("revision {} is {:?}: {text}", own.number, own.outcome));
        self.note(format!("{:?} {:?}", own.kind, own.outcome));
        let (world, mut watch) = (cluster.world(), cluster.watch.borrow_mut());
        let case = Case {
            command,
            before: &before,
            was_well,
            world: &world,
            last: &watch.last,
            revisions: &revisions,
        };
        let remedy = case.judge()?;
        // Only a version that a failure has left deployed may still start.
        let (now, has_failed) = (oracle::deployed(&world), matches!(result, Some(Err(_))));
        watch.asked.retain(|(name, version)| {
            now.get(name) == Some(version) && (has_failed || !wanted.contains_key(name))
        });
        Ok(match remedy {
            Some(remedy) => End::Needs(remedy),
            None if has_failed => End::Returned,
            None => End::Succeeded,
        })
    }

    async fn wait_at_most(&mut self, millis: u64) -> Result<bool> {
        let limit = self.dice.millis(0, millis);
        self.wait(limit).await
    }

    /// Whether the leader has ended its revision within `limit`.
    async fn wait(&self, limit: Duration) -> Result<bool> {
        let end = Instant::now() + limit;
        while self.cluster.applying().is_some() {
            self.check()?;
            if Instant::now() >= end {
                ensure!(limit < PATIENCE, "a revision never ends");
                return Ok(false);
            }
            tokio::select! {
                biased;
                () = self.cluster.written.notified() => {}
                () = tokio::time::sleep_until(end.min(Instant::now() + Duration::from_secs(5))) => {}
            }
        }
        self.check().map(|()| true)
    }

    fn check(&self) -> Result<()> {
        drop(self.cluster.world());
        let violation = self.cluster.watch.borrow().violation.clone();
        violation.map_or(Ok(()), |violation| Err(anyhow!(violation)))
    }
}

/// The violation and its story.
fn live(seed: u64, bug: Option<Bug>, seen: &mut Seen) -> Option<(String, String)> {
    play(seed, bug, seen, async |user| user.live().await)
}

fn play(
    seed: u64,
    bug: Option<Bug>,
    seen: &mut Seen,
    story: impl AsyncFnOnce(&mut User<'_>) -> Result<()>,
) -> Option<(String, String)> {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().start_paused(true).build().unwrap();
    runtime.block_on(async {
        let (cluster, connections) = Cluster::new(seed, bug);
        let mut dice = Dice::new(!seed);
        let mut user = User {
            cluster: &cluster,
            file: File::new(&mut dice),
            dice,
            files: Vec::new(),
            count: 0,
            seen,
        };
        let error = tokio::select! {
            biased;
            result = story(&mut user) => result.err()?,
            () = cluster.run(connections) => unreachable!(),
        };
        Some((format!("seed {seed}: {error:#}"), cluster.story.take()))
    })
}

#[test]
fn a_sequence_ends_with_one_whole_revision_serving() {
    let (first, count, mut seen) = (asked("SHOAL_FIRST_SEED", 0), asked("SHOAL_SEEDS", 4), Seen::new());
    let mut failures: Vec<_> = (first..first + count)
        .filter_map(|seed| live(seed, None, &mut seen))
        .collect();
    println!("{seen:#?}");
    failures.sort_by_key(|(_, story)| story.len());
    for (violation, story) in failures.iter().take(asked("SHOAL_SHOWN", 3) as usize) {
        println!("{story}{violation}\n");
    }
    let violations: Vec<&str> = failures.iter().map(|(violation, _)| violation.as_str()).collect();
    assert!(
        failures.is_empty(),
        "{} of {count} seeds failed:\n{}",
        failures.len(),
        violations.join("\n")
    );
    let kinds = [
        "Deploy Returned",
        "Rollback Succeeded",
        "remedy RollBack",
        "killed leader",
        "takeover",
        "drift",
    ];
    for kind in kinds.into_iter().filter(|_| count >= 100) {
        assert!(seen.contains_key(kind), "no seed has drawn: {kind}");
    }
}

#[test]
#[ignore = "runs seeds until one shows each bug"]
fn planted_bugs_are_noticed() {
    for bug in [Bug::ForgetsTasks, Bug::LosesCheckpoint] {
        let noticed =
            (0..500).find_map(|seed| live(seed, Some(bug), &mut Seen::new()).map(|(why, _)| (seed, why)));
        let (seed, violation) = noticed.unwrap_or_else(|| panic!("no seed notices {bug:?}"));
        println!("{bug:?}: {violation}");
        assert_eq!(
            live(seed, None, &mut Seen::new()),
            None,
            "it fails without {bug:?}"
        );
    }
}
