//! A switch and the hosts plugged into it.

use crate::host::Host;
use crate::leaks;
use crate::provider::{Provider, Public};
use crate::router::{Router, public_link};
use crate::switch::{NAMESPACES, Switch, add_netns, short_hash};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

/// See the crate's text. Several worlds live side by side: their names carry the process id and a counter.
pub struct World {
    pub(crate) switch: Switch,
    provider: Provider,
    dir: PathBuf,
    hosts: u8,
    /// The name of the test that created it. A script's world has none.
    test: Option<String>,
}

static WORLDS: AtomicU32 = AtomicU32::new(0);

impl World {
    pub fn new() -> World {
        World::on(Provider::Generic)
    }

    pub fn on(provider: Provider) -> World {
        let pid = std::process::id();
        let count = WORLDS.fetch_add(1, Ordering::Relaxed);
        let tag = format!("shoal-t{pid}x{count}");
        let dir = std::env::temp_dir().join(&tag);
        std::fs::create_dir_all(&dir).expect("a scratch folder");
        let test = std::env::var("NEXTEST_TEST_NAME")
            .unwrap_or_else(|_| std::thread::current().name().unwrap_or("unnamed").into());
        // For the final check of `tests/run`, in case the world is never dropped.
        std::fs::write(dir.join(".test"), &test).expect("a scratch file");
        let world = World {
            switch: Switch { name: tag },
            provider,
            dir,
            hosts: 0,
            test: Some(test),
        };
        world.switch.create(None);
        if let Some(router) = world.network() {
            router.create();
        }
        world
    }

    /// The world of a script, which is named by its directory and need not exist yet.
    pub(crate) fn open(dir: &Path) -> World {
        let dir = std::path::absolute(dir).expect("the path of a world");
        let name = format!("shoal-w{}", short_hash(&dir));
        World {
            switch: Switch { name },
            provider: Provider::Lan,
            dir,
            hosts: 0,
            test: None,
        }
    }

    /// Removes the worlds of tests that were killed.
    pub(crate) fn remove_abandoned() {
        for name in leaks::entries(NAMESPACES.as_ref()) {
            let Some((pid, count)) = name.strip_prefix("shoal-t").and_then(|rest| rest.split_once('x'))
            else {
                continue;
            };
            // A host's namespace has its number behind the count.
            if count.parse::<u32>().is_err() || Path::new("/proc").join(pid).exists() {
                continue;
            }
            println!("removing {name}, the hosts of a test that was killed");
            let world = World {
                dir: std::env::temp_dir().join(&name),
                switch: Switch { name },
                provider: Provider::Lan,
                hosts: 0,
                test: None,
            };
            for n in (1..=u8::MAX).filter(|&n| Path::new(NAMESPACES).join(world.netns_of(n)).exists()) {
                let mut host = world.numbered_host(n);
                host.number = n;
                drop(host);
            }
            leaks::remove(&world.switch.name);
        }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// A further host: its namespace and its link are there, its daemon is not started yet.
    pub fn host(&mut self) -> Host {
        let mut host = self.next_host();
        // Hosts of different worlds never meet, so the same subnet may serve them all.
        match self.network() {
            Some(router) => router.connect(&mut host, &self.dir),
            None => self.connect_to_lan(&mut host),
        }
        if crate::all_hosts_are_rootless() {
            host.make_rootless();
        }
        host
    }

    /// A host on the Internet, such as a visitor's or a laptop. It reaches only the others' public addresses.
    pub fn outsider(&mut self) -> Host {
        let mut host = self.next_host();
        match self.network() {
            Some(router) => router.connect_outsider(&mut host),
            None => self.connect_to_lan(&mut host),
        }
        host
    }

    /// A command on the router.
    pub fn router(&self, program: &str) -> Command {
        self.switch.command(program)
    }

    fn network(&self) -> Option<Router<'_>> {
        (self.provider != Provider::Lan).then_some(Router {
            switch: &self.switch,
            provider: self.provider,
        })
    }

    fn connect_to_lan(&self, host: &mut Host) {
        let lan = Provider::Lan.set_up().private;
        host.address = lan.address(host.number);
        host.public_address = host.address.clone();
        let netns = Path::new(NAMESPACES).join(&host.netns);
        self.switch
            .plug(&host.name, &netns, lan.device, &host.address, Some(lan.gateway));
    }

    fn next_host(&mut self) -> Host {
        self.hosts += 1;
        let mut host = self.numbered_host(self.hosts);
        host.number = self.hosts;
        add_netns(&host.netns);
        host
    }

    fn numbered_host(&self, n: u8) -> Host {
        Host::new(
            format!("host{n}"),
            self.netns_of(n),
            self.dir.join(format!("n{n}")),
        )
    }

    fn netns_of(&self, n: u8) -> String {
        format!("{}n{n}", self.switch.name)
    }

    /// Copies the hosts' logs to `SHOAL_TEST_LOGS`, which `tests/run` sets.
    fn save_logs(&self, test: &str) -> std::io::Result<()> {
        let Some(logs) = std::env::var_os("SHOAL_TEST_LOGS") else {
            return Ok(());
        };
        let saved = Path::new(&logs).join(test.replace("::", "."));
        for n in 1..=self.hosts {
            let log = self.dir.join(format!("n{n}/log"));
            if log.is_file() {
                std::fs::create_dir_all(&saved)?;
                let copy = saved.join(format!("{}-host{n}.log", self.switch.name));
                std::fs::copy(log, &copy)?;
                eprintln!("the log of host{n} is in {}", copy.display());
            }
        }
        Ok(())
    }

    /// Takes a host's links down (`up` false) or up again.
    pub fn set_link(&self, host: &Host, up: bool) {
        let public =
            host.address != host.public_address && matches!(self.provider.set_up().public, Public::Link(_));
        if public {
            self.switch.set_link(&public_link(host), up);
        }
        if !public || self.provider != Provider::WireGuard {
            self.switch.set_link(&host.name, up);
        }
    }

    /// Creates the namespace and the link of a script's host.
    pub(crate) fn connect(&self, host: &Host, address: &str) {
        self.switch
            .plug(&host.name, &add_netns(&host.netns), "eth0", address, None);
    }

    /// A host of a script, which need not exist yet.
    pub(crate) fn open_host(&self, name: &str) -> Host {
        Host::new(
            name.into(),
            format!("{}-{name}", self.switch.name),
            self.dir.join(name),
        )
    }

    /// All hosts that a script has created.
    pub(crate) fn open_hosts(&self) -> Vec<Host> {
        let prefix = format!("{}-", self.switch.name);
        let entries = std::fs::read_dir(NAMESPACES).into_iter().flatten().flatten();
        entries
            .filter_map(|entry| Some(self.open_host(entry.file_name().to_str()?.strip_prefix(&prefix)?)))
            .collect()
    }
}

impl Default for World {
    fn default() -> Self {
        World::new()
    }
}

impl Drop for World {
    fn drop(&mut self) {
        self.switch.remove();
        let mut leaked = Vec::new();
        for n in (1..=self.hosts).filter(|&n| Path::new(NAMESPACES).join(self.netns_of(n)).exists()) {
            leaked.push(format!("host{n}, which was not dropped before its world"));
            drop(self.numbered_host(n));
        }
        if let Some(test) = &self.test {
            leaked.extend(leaks::remove(&self.switch.name));
            if (std::thread::panicking() || !leaked.is_empty())
                && let Err(error) = self.save_logs(test)
            {
                eprintln!("could not save the hosts' logs: {error}");
            }
        }
        if std::env::var_os("SHOAL_TEST_KEEP").is_none() {
            unmount_below(&self.dir);
            if let Err(error) = std::fs::remove_dir_all(&self.dir)
                && self.test.is_some()
            {
                leaked.push(format!("directory {} ({error})", self.dir.display()));
            }
        }
        leaks::report(&leaked);
    }
}

/// A host that crashed leaves the mounts of its volumes.
fn unmount_below(dir: &Path) {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let targets = mounts.lines().rev().filter_map(|line| line.split(' ').nth(1));
    for target in targets.map(Path::new).filter(|target| target.starts_with(dir)) {
        let _ = nix::mount::umount2(target, nix::mount::MntFlags::MNT_DETACH);
    }
}
