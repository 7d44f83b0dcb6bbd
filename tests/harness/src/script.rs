//! The commands of `shoal-test-host`, which gives scripts the hosts that Rust tests get from [`World`].

use crate::router::Router;
use crate::switch::add_netns;
use crate::{Provider, World, isolate};
use std::mem::ManuallyDrop;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{self, ExitCode};

const USAGE: &str = "\
Usage: shoal-test-host COMMAND

WORLD is a directory that names a switch with its hosts. Addresses are in a /24 subnet.
  switch WORLD [ADDRESS]                create the switch if it is missing; print the path of its namespace
  uplink WORLD ADDRESS                  connect this machine to the switch
  up WORLD HOST ADDRESS                 add a host: a network namespace and the directory WORLD/HOST
  server WORLD HOST PROVIDER NUMBER     add a host as generic, hetzner, aws, google, digitalocean, oracle or wireguard
                                        sets it up; print its private and public address. A world has one provider
  outsider WORLD HOST PROVIDER NUMBER   add a host on that world's Internet
  rootless WORLD HOST NUMBER            make its daemon run as user 20000+NUMBER, whose home is WORLD/HOST
  start WORLD HOST PROGRAMS [ARG...]    start PROGRAMS/shoald; shoal.sock, shoald.pid and log are in WORLD/HOST
  exec WORLD HOST COMMAND...            run a command in the host's network
  user WORLD HOST PROGRAMS COMMAND...   run a command as the user of a rootless host, who can reach PROGRAMS
  kill WORLD HOST                       kill the host's daemon, shims and containers
  plug WORLD HOST PID ADDRESS GATEWAY   connect an isolated host, whose first process is PID
  link WORLD HOST up|down               connect or disconnect a host
  down WORLD                            remove everything, and the directory unless SHOAL_TEST_KEEP is set

  clean                                 remove the hosts of Rust tests that were killed

  isolate [OPTION...] -- COMMAND...     run COMMAND as the first process of a host with its own mount, network,
                                        PID, UTS and IPC namespaces, /proc, /sys and /run. SIGTERM kills that host.
    --root DIRECTORY       its root file system, instead of this machine's
    --bind SOURCE:TARGET   a bind mount of a directory
    --tmpfs TARGET         an empty file system; mounts are made in the given order
    --hostname NAME
    --cgroup shoal-NAME    a top-level cgroup that COMMAND creates, to be removed at the end
    --cgroupns shoal-NAME  a new cgroup as the root of a cgroup namespace, removed at the end
    --pidfile FILE         receives the PID of the first process once the host is set up";

const UPLINK: &str = "uplink";
/// The file that marks a directory as a world. `down` deletes no other.
const MARKER: &str = ".world";

pub fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match args[..] {
        ["isolate", ref rest @ ..] => return isolate::supervise(rest),
        [isolate::INIT, ref rest @ ..] => isolate::init(rest),
        ["clean"] => World::remove_abandoned(),
        [command, dir, ref rest @ ..] => run_in_world(command, Path::new(dir), rest),
        _ => exit_with_usage(),
    }
    ExitCode::SUCCESS
}

pub(crate) fn exit_with_usage() -> ! {
    eprintln!("{USAGE}");
    process::exit(2)
}

fn run_in_world(command: &str, dir: &Path, args: &[&str]) {
    // Dropping a world or a host removes it, and these outlive the process.
    let world = ManuallyDrop::new(World::open(dir));
    let host = |name: &str| ManuallyDrop::new(world.open_host(name));
    let switch = &world.switch;
    let create = |address: Option<&str>| {
        std::fs::create_dir_all(dir)
            .and_then(|()| std::fs::write(dir.join(MARKER), ""))
            .unwrap_or_else(|e| panic!("could not create {}: {e}", dir.display()));
        if !switch.netns().exists() {
            switch.create(address);
        }
    };
    match (command, args) {
        ("switch", [] | [_]) => {
            create(args.first().copied());
            println!("{}", switch.netns().display());
        }
        ("uplink", [address]) => {
            create(None);
            switch.plug(UPLINK, &netns_of(process::id()), &switch.name, address, None);
        }
        ("up", [name, address]) => {
            create(None);
            world.connect(&host(name), address);
        }
        ("server" | "outsider", [name, provider, number]) => {
            let provider = Provider::parse(provider).unwrap_or_else(|| exit_with_usage());
            let router = Router { switch, provider };
            let mut host = host(name);
            host.number = number.parse().unwrap_or_else(|_| exit_with_usage());
            if !switch.netns().exists() {
                create(None);
                router.create();
            }
            add_netns(&host.netns);
            match command {
                "server" => router.connect(&mut host, dir),
                _ => router.connect_outsider(&mut host),
            }
            println!("{} {}", host.address, host.public_address);
        }
        ("start", [name, programs, args @ ..]) => {
            // Detaches the daemon from the terminal. This fails only in the leader of a process group.
            let _ = nix::unistd::setsid();
            let mut host = host(name);
            host.programs = Some(programs.into());
            host.args = args.iter().map(ToString::to_string).collect();
            host.start();
        }
        ("exec", [name, program, args @ ..]) => {
            let error = host(name).command(program).args(args).exec();
            panic!("could not run {program} on {name}: {error}");
        }
        ("rootless", [name, number]) => {
            let mut host = host(name);
            host.number = number.parse().unwrap_or_else(|_| exit_with_usage());
            host.make_rootless();
        }
        ("user", [name, programs, program, args @ ..]) => {
            let mut host = host(name);
            host.programs = Some(programs.into());
            let error = host.user_command(program).args(args).exec();
            panic!("could not run {program} on {name}: {error}");
        }
        ("kill", [name]) => host(name).crash(),
        ("plug", [name, pid, address, gateway]) => {
            let netns = netns_of(pid.parse().unwrap_or_else(|_| exit_with_usage()));
            assert!(
                netns.read_link().ok() != netns_of(process::id()).read_link().ok(),
                "could not connect {name}: process {pid} has no network namespace of its own"
            );
            create(None);
            switch.unplug(name);
            switch.plug(name, &netns, "eth0", address, Some(gateway));
        }
        ("link", [name, state @ ("up" | "down")]) => switch.set_link(name, *state == "up"),
        ("down", []) => {
            drop(world.open_hosts());
            switch.unplug(UPLINK);
            if dir.join(MARKER).exists() {
                drop(ManuallyDrop::into_inner(world));
            } else {
                switch.remove();
            }
        }
        _ => exit_with_usage(),
    }
}

fn netns_of(pid: u32) -> PathBuf {
    format!("/proc/{pid}/ns/net").into()
}
