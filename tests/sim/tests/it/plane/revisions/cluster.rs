//! Runs the applier as the leader does, on tokio's paused clock, which the simulated plane follows.

use super::daemon::{self, store};
use super::file::STACK;
use super::watch::Watch;
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, stream};
use shoal_api_client::Client;
use shoal_api_types::Timestamp;
use shoal_api_types::swarm::{OutputLine, RevisionOutcome, StackChange};
use shoal_node_core_cluster::volumes::survey;
use shoal_node_core_compose::Live;
use shoal_node_manager::stacks::{self, record};
use shoal_node_stacks::{Applier, Checkpoint, Host};
use shoal_raft_objects::{Revision, Time, Write};
use shoal_tests_sim::plane::world::World;
use std::cell::{Cell, RefCell, RefMut};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, DuplexStream};
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep};

/// A planted bug, which the oracle must notice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// A return is not shown the tasks that have run.
    ForgetsTasks,
    /// A new leader begins the revision again.
    LosesCheckpoint,
}

/// With the term of the leader that has opened it, unless a user has.
type Connection = (DuplexStream, Option<u64>);

pub struct Cluster {
    world: RefCell<World>,
    pub watch: RefCell<Watch>,
    pub story: RefCell<String>,
    /// The leader dies at this many more instants before or after a write.
    pub fuse: Cell<Option<usize>>,
    pub term: Cell<u64>,
    /// The leader has died, or a revision was stored.
    pub changed: Notify,
    /// The leader has written its revision, which may have ended.
    pub written: Notify,
    /// The longest time that a read takes, in milliseconds.
    latency: u64,
    began: (Instant, Time),
    bug: Option<Bug>,
    dial: mpsc::UnboundedSender<Connection>,
}

impl Cluster {
    /// [`Cluster::run`] takes the receiver.
    pub fn new(seed: u64, bug: Option<Bug>) -> (Cluster, mpsc::UnboundedReceiver<Connection>) {
        let mut world = World::new(seed, 3);
        world.add_disks();
        world.network("ingress", "10.0.0.0/24", true);
        (world.jumble, world.audit_every) = (10, 64);
        let (dial, connections) = mpsc::unbounded_channel();
        let cluster = Cluster {
            latency: *world.dice.pick(&[100, 600, 900, 900]).unwrap(),
            began: (Instant::now(), world.now),
            world: RefCell::new(world),
            watch: RefCell::default(),
            story: RefCell::default(),
            fuse: Cell::new(None),
            term: Cell::new(0),
            changed: Notify::new(),
            written: Notify::new(),
            bug,
            dial,
        };
        (cluster, connections)
    }

    /// The plane at the present instant.
    pub fn world(&self) -> RefMut<'_, World> {
        let (mut world, mut watch) = (self.world.borrow_mut(), self.watch.borrow_mut());
        let now = self.began.1.after(self.began.0.elapsed());
        let left = now.since(world.now);
        world.run_until(left, |world| {
            watch.observe(world, &mut self.story.borrow_mut());
            false
        });
        let left = now.since(world.now);
        world.run(left);
        if let Some(query) = survey::of_waiting(&world.state) {
            daemon::look_for_data(&mut world, &query);
        }
        world
    }

    pub fn say(&self, text: impl std::fmt::Display) {
        let seconds = self.began.0.elapsed().as_secs_f64();
        *self.story.borrow_mut() += &format!("{seconds:8.3} {text}\n");
    }

    pub fn revisions(&self) -> Vec<Revision> {
        stacks::store::revisions(&self.world().state, STACK)
    }

    pub fn applying(&self) -> Option<Arc<Revision>> {
        let world = self.world();
        let mut all = world.state.revisions().iter();
        all.find(|it| it.outcome == RevisionOutcome::Applying).cloned()
    }

    pub fn kill_leader(&self) {
        self.world().change_leader();
        self.say("the leader dies");
        self.term.set(self.term.get() + 1);
        self.changed.notify_one();
    }

    pub fn client(&self, term: Option<u64>) -> Client {
        let dial = self.dial.clone();
        let client = Client::over(Arc::new(move || {
            let (near, far) = tokio::io::duplex(1 << 20);
            dial.send((far, term)).unwrap();
            Box::new(near)
        }));
        client.unwrap()
    }

    /// Serves the API and applies revisions, without end.
    pub async fn run(&self, mut connections: mpsc::UnboundedReceiver<Connection>) {
        let connections = stream::poll_fn(|context| connections.poll_recv(context));
        tokio::join!(
            connections.for_each_concurrent(None, |connection| self.serve(connection)),
            self.lead()
        );
    }

    async fn lead(&self) {
        let mut term = 0;
        loop {
            if term != self.term.get() {
                term = self.term.get();
                let election = self.world().dice.millis(100, 8000);
                sleep(election).await;
                continue;
            }
            let Some(revision) = self.applying() else {
                self.changed.notified().await;
                continue;
            };
            let leader = Leader {
                cluster: self,
                revision: Some((revision.clone(), term)),
            };
            let is_over = async {
                while leader.present().is_some() {
                    self.changed.notified().await;
                }
            };
            tokio::select! {
                biased;
                () = is_over => {}
                () = leader.apply(&revision, term) => {}
            }
        }
    }

    /// Whether the leader of `term` outlives this instant before or after a write.
    fn survives(&self, term: u64) -> bool {
        if term == self.term.get() {
            let left = self.fuse.get();
            self.fuse.set(left.and_then(|left| left.checked_sub(1)));
            if left == Some(0) {
                self.kill_leader();
            }
        }
        term == self.term.get()
    }

    async fn serve(&self, (stream, term): Connection) {
        let mut stream = BufReader::new(stream);
        let Some((method, target, body)) = read_request(&mut stream).await else {
            return;
        };
        let is_write = method != "GET";
        let latency = self
            .world
            .borrow_mut()
            .dice
            .millis(1, if is_write { 60 } else { self.latency });
        sleep(latency).await;
        let survives = || term.filter(|_| is_write).is_none_or(|term| self.survives(term));
        if !survives() {
            return;
        }
        let service = {
            let world = self.world();
            let mut services = world.state.services().iter();
            let named = services.find(|it| target.contains(it.id.as_str()));
            named.map(|it| (it.id.to_string(), it.spec.name.clone()))
        };
        let hides =
            self.bug == Some(Bug::ForgetsTasks) && target.starts_with("/tasks?") && !target.contains("date");
        let (status, text) = match daemon::respond(&mut self.world(), &method, &target, &body) {
            Ok(_) if hides => (200, "[]".into()),
            Ok(text) => (200, text),
            Err((status, message)) => (status, daemon::error_body(&message)),
        };
        if is_write {
            let target = service.map_or(target.clone(), |(id, name)| target.replace(&id, &name));
            self.say(format!(
                "  {method} {target}: {}",
                if status == 200 { "ok" } else { &text }
            ));
        }
        if survives() {
            let response = format!(
                "HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{text}",
                text.len()
            );
            // The applier may have been dropped.
            let _ = stream.write_all(response.as_bytes()).await;
        }
    }
}

/// The method, the target and the body.
async fn read_request(stream: &mut BufReader<DuplexStream>) -> Option<(String, String, Vec<u8>)> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        stream
            .read_line(&mut head)
            .await
            .ok()
            .filter(|count| *count > 0)?;
    }
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).await.ok()?;
    let mut words = head.split(' ');
    Some((words.next()?.into(), words.next()?.into(), body))
}

pub struct Leader<'a> {
    pub cluster: &'a Cluster,
    /// With the term. None during the checks of a request.
    pub revision: Option<(Arc<Revision>, u64)>,
}

impl Leader<'_> {
    pub fn applier<'a>(&'a self, client: &'a Client) -> Applier<'a> {
        Applier {
            client,
            host: self,
            stack: STACK,
            timeout: None,
            detach: false,
        }
    }

    /// The revision, while this leader is to apply it.
    fn present(&self) -> Option<Arc<Revision>> {
        let (own, term) = self.revision.as_ref()?;
        let applying = self.cluster.applying();
        applying.filter(|it| it.id == own.id && *term == self.cluster.term.get())
    }

    async fn apply(&self, revision: &Revision, term: u64) {
        let change: StackChange = serde_json::from_str(&revision.request.0).unwrap();
        let mut revision = revision.clone();
        if self.cluster.bug == Some(Bug::LosesCheckpoint) {
            revision.checkpoint.0.clear();
        }
        let client = self.cluster.client(Some(term));
        let ending = stacks::resume(&self.applier(&client), &revision, &change)
            .await
            .unwrap();
        self.write(|world, _| record::finish(&world.state, STACK, &ending))
            .await;
    }

    /// Never returns if the leader dies, or another command has taken over.
    async fn write(&self, writes: impl Fn(&World, &Revision) -> Vec<Write>) {
        let (cluster, term) = (self.cluster, self.revision.as_ref().unwrap().1);
        sleep(Duration::from_millis(5)).await;
        if let Some(revision) = self.present().filter(|_| cluster.survives(term)) {
            let writes = writes(&cluster.world(), &revision);
            store(&mut cluster.world(), writes);
            cluster.written.notify_one();
            if cluster.survives(term) {
                return;
            }
        }
        std::future::pending().await
    }
}

impl Host for Leader<'_> {
    fn print(&self, line: OutputLine) {
        self.cluster.say(format!("  > {}", line.text));
    }

    fn show(&self, _: Vec<OutputLine>) {}

    fn save(&self, checkpoint: &Checkpoint) -> LocalBoxFuture<'_, ()> {
        let checkpoint = checkpoint.clone();
        Box::pin(self.write(move |_, revision| vec![record::advance(revision, &checkpoint)]))
    }

    fn live(&self) -> LocalBoxFuture<'_, anyhow::Result<Vec<Live>>> {
        Box::pin(async { Ok(stacks::store::live(&self.cluster.world().state, STACK)) })
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_unix_nanos(self.cluster.world().now.0.into())
    }
}
