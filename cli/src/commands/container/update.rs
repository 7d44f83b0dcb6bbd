//! `update`.

use super::options::restart;
use crate::app::Leaf;
use crate::commands::options::{Opt, Takes::*, apply, args, opt};
use crate::commands::parse::*;
use serde_json::{Value as Json, json};

#[rustfmt::skip]
const OPTIONS: &[Opt] = &[
    opt("blkio-weight", Int, "BlkioWeight", "Block I/O weight (10 to 1000; 0 sets none)"),
    opt("cpu-period", Int, "CpuPeriod", "Period of the CPU quota, in microseconds"),
    opt("cpu-quota", Int, "CpuQuota", "CPU time in each period, in microseconds"),
    opt("cpu-rt-period", Int, "CpuRealtimePeriod", "Period of the real-time CPU quota, in microseconds"),
    opt("cpu-rt-runtime", Int, "CpuRealtimeRuntime", "Real-time CPU time in each period, in microseconds"),
    opt("cpu-shares c", Int, "CpuShares", "CPU weight (2 to 262144; 1024 is normal)"),
    opt("cpus", Cpus, "NanoCpus", "CPU limit, such as 0.5 or 2"),
    opt("cpuset-cpus", Text, "CpusetCpus", "CPUs to run on (0-3,8)"),
    opt("cpuset-mems", Text, "CpusetMems", "NUMA nodes to allocate memory from (0,1)"),
    opt("memory m", Bytes, "Memory", "Hard limit of memory (512m, 2g)"),
    opt("memory-reservation", Bytes, "MemoryReservation", "Memory that the container keeps when the host runs short (256m)"),
    opt("memory-swap", Bytes, "MemorySwap", "Limit of memory and swap together (-1 leaves swap unlimited)"),
    opt("pids-limit", Int, "PidsLimit", "Limit of processes and threads (-1 for none)"),
    opt("restart", Text, "", "When to restart after an exit: no, on-failure[:N], unless-stopped or always"),
];

pub fn leaf() -> Leaf {
    Leaf {
        path: &["container", "update"],
        also: &[&["update"]],
        about: "Change the limits or the restart policy of containers",
        args: |c| names(args(c, OPTIONS), "CONTAINER"),
        run: |s, m| {
            Box::pin(async move {
                let mut body = json!({});
                apply(m, OPTIONS, &mut body)?;
                if let Some(policy) = text(m, "restart") {
                    body["RestartPolicy"] = restart(policy)?;
                }
                if body == json!({}) {
                    anyhow::bail!("you must provide one or more flags when using this command");
                }
                let body = &body;
                each(&list(m, "names"), |id| async move {
                    let path = format!("/containers/{id}/update");
                    let answer: Json = s.client.submit(&path, body).await?;
                    print_warnings(&answer, "");
                    Ok(())
                })
                .await
            })
        },
    }
}
