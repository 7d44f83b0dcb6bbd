//! The real daemons: calls to their API, and what they use of the machine.

use crate::agent::Invitation;
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use shoal_tests_harness::{Host, request};
use std::time::{Duration, Instant};

pub fn call(host: &Host, method: &str, path: &str, body: Option<&Value>) -> Result<Value> {
    let answer = request(&host.socket(), method, path, body).with_context(|| format!("{method} {path}"))?;
    ensure!(answer.status < 300, "{method} {path}: {}", answer.text());
    Ok(serde_json::from_slice(&answer.body).unwrap_or_default())
}

pub fn get(host: &Host, path: &str) -> Result<Value> {
    call(host, "GET", path, None)
}

pub fn list(host: &Host, path: &str) -> Result<Vec<Value>> {
    Ok(serde_json::from_value(get(host, path)?)?)
}

pub fn addr(host: &Host) -> String {
    format!("{}:2377", host.address)
}

/// The managers are drained, so that all tasks go to simulated agents.
pub fn form(hosts: &[Host], heartbeat: Duration) -> Result<Invitation> {
    let first = &hosts[0];
    let spec = json!({"Dispatcher": {"HeartbeatPeriod": heartbeat.as_nanos() as u64}});
    let init = json!({"ListenAddr": addr(first), "Availability": "drain", "Spec": spec});
    call(first, "POST", "/swarm/init", Some(&init))?;
    hosts[1..]
        .iter()
        .try_for_each(|host| join(host, first, "Manager"))?;
    let swarm = get(first, "/swarm")?;
    let text = |value: &Value| {
        value
            .as_str()
            .map(str::to_owned)
            .context("the swarm's token and root")
    };
    Ok(Invitation {
        managers: hosts.iter().map(addr).collect(),
        token: text(&swarm["JoinTokens"]["Worker"])?,
        root_pem: text(&swarm["TLSInfo"]["TrustRoot"])?,
    })
}

pub fn join(host: &Host, through: &Host, role: &str) -> Result<()> {
    let token = &get(through, "/swarm")?["JoinTokens"][role];
    let join = json!({"ListenAddr": addr(host), "RemoteAddrs": [addr(through)], "JoinToken": token, "Availability": "drain"});
    call(host, "POST", "/swarm/join", Some(&join)).map(drop)
}

pub fn leader(hosts: &[Host]) -> Result<usize> {
    let leads = |host: &Host| {
        let node = get(host, &format!("/nodes/host{}", host.number));
        node.is_ok_and(|node| node["ManagerStatus"]["Leader"] == true)
    };
    hosts.iter().position(leads).context("no manager leads")
}

pub fn create_service(host: &Host, name: &str, replicas: usize) -> Result<()> {
    // With a digest, as the CLI sends it: simulated agents respond to no query for a tag.
    let image = format!("web:1.0@sha256:{}", "0".repeat(64));
    let container =
        json!({"Image": image, "Args": ["serve", "--port", "8080"], "Env": ["LOG=info", "MODE=production"]});
    let spec = json!({"Name": name, "Mode": {"Replicated": {"Replicas": replicas}}, "TaskTemplate": {"ContainerSpec": container}});
    call(host, "POST", "/services/create", Some(&spec)).map(drop)
}

fn proc_file(host: &Host, name: &str) -> Result<String> {
    let pid = host.daemon_pid().context("the daemon does not run")?;
    Ok(std::fs::read_to_string(format!("/proc/{pid}/{name}"))?)
}

/// The CPU time of all managers during a phase, and its length, in seconds.
#[derive(Clone, Copy)]
pub struct Usage {
    pub cpu: f64,
    pub seconds: f64,
}

impl Usage {
    pub fn cpus(self) -> f64 {
        self.cpu / self.seconds
    }
}

pub struct Meter<'a> {
    hosts: &'a [Host],
    start: Instant,
    cpu_before: f64,
}

impl<'a> Meter<'a> {
    pub fn start(hosts: &'a [Host]) -> Result<Self> {
        Ok(Self {
            hosts,
            start: Instant::now(),
            cpu_before: cpu_seconds(hosts)?,
        })
    }

    pub fn read(&self) -> Result<Usage> {
        Ok(Usage {
            cpu: cpu_seconds(self.hosts)? - self.cpu_before,
            seconds: self.start.elapsed().as_secs_f64(),
        })
    }
}

/// Of all together, so far.
fn cpu_seconds(hosts: &[Host]) -> Result<f64> {
    let mut ticks = 0.0;
    for host in hosts {
        // utime and stime in proc_pid_stat(5), in hundredths of a second.
        for field in proc_file(host, "stat")?.split(' ').skip(13).take(2) {
            ticks += field.parse::<f64>()?;
        }
    }
    Ok(ticks / 100.0)
}

/// The most resident memory that any of them ever had.
pub fn peak_mib(hosts: &[Host]) -> Result<f64> {
    hosts.iter().try_fold(0.0, |most, host| {
        let status = proc_file(host, "status")?;
        let kib = status
            .split_whitespace()
            .skip_while(|word| *word != "VmHWM:")
            .nth(1);
        Ok(f64::max(most, kib.context("VmHWM")?.parse::<f64>()? / 1024.0))
    })
}
