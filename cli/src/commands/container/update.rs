//! `update`.

use super::options::restart;
use crate::commands::options::{Opt, Takes::*, apply, args, opt};
use crate::leaf::Leaf;
use crate::parse::*;
use serde_json::{Value as Json, json};

#[rustfmt::skip]
const OPTIONS: &[Opt] = &[
    opt("blkio-weight", Int, "BlkioWeight", "Block I/O weight (10 to 1000; 0 leaves it unset)"),
    opt("cpu-period", Int, "CpuPeriod", "Period of the CPU quota, in microseconds"),
    opt("cpu-quota", Int, "CpuQuota", "CPU time allowed in each --cpu-period, in microseconds"),
    opt("cpu-rt-period", Int, "CpuRealtimePeriod", "Period of the real-time CPU quota, in microseconds"),
    opt("cpu-rt-runtime", Int, "CpuRealtimeRuntime", "Real-time CPU time allowed in each --cpu-rt-period, in microseconds"),
    opt("cpu-shares c", Int, "CpuShares", "CPU weight (2 to 262144; 1024 is normal)"),
    opt("cpus", Cpus, "NanoCpus", "CPU limit, such as 0.5 or 2"),
    opt("cpuset-cpus", Text, "CpusetCpus", "CPUs to run on, such as 0-3,8"),
    opt("cpuset-mems", Text, "CpusetMems", "NUMA nodes to allocate memory from, such as 0,1"),
    opt("memory m", Bytes, "Memory", "Hard memory limit, such as 512m or 2g"),
    opt("memory-reservation", Bytes, "MemoryReservation", "Soft memory limit that applies when the host is low on memory, such as 256m"),
    opt("memory-swap", Bytes, "MemorySwap", "Limit on memory plus swap (-1 for unlimited swap)"),
    opt("pids-limit", Int, "PidsLimit", "Maximum number of processes and threads (-1 for unlimited)"),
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
                    let path = format!("/containers/{}/update", segment(id)?);
                    let answer: Json = s.client.submit(&path, body).await?;
                    print_warnings(&answer, "");
                    Ok(())
                })
                .await
            })
        },
    }
}
