//! Measures the freezes of a standby's points.

use super::{allow_standby, cluster_on, next_point};
use crate::across_nodes::sh;
use shoal_tests_cluster::IMAGE;
use std::time::Duration;

const FILE_MB: u64 = 128;
/// Longer than a file takes to count as quiet.
const SETTLE: Duration = Duration::from_secs(32);
/// Rewrites up to 100 random blocks of 8 KiB a second, in all large files in turn.
const WRITER: &str = r#"set -e; cd /data
for n in $(seq $LARGE); do dd if=/dev/zero of=large$n bs=1M count=$MB conv=fsync status=none; done
for d in $(seq $((SMALL / 100))); do mkdir $d; for n in $(seq 100); do echo $n >$d/$n; done; done
sync -f .; touch /tmp/ready
while :; do for file in large*; do
  dd if=/dev/urandom of=$file bs=8k count=1 seek=$((RANDOM % (MB * 128))) conv=notrunc status=none; usleep 10000
done; done"#;

#[test]
#[ignore = "a measurement: tests/run long freezes"]
fn freeze_times() {
    let numbers = |variable, default: &str| -> Vec<u64> {
        let list = std::env::var(variable).unwrap_or(default.into());
        list.split_terminator(',')
            .map(|number| number.parse().unwrap())
            .collect()
    };
    let busy = numbers("SHOAL_BUSY_MB", "1024,10240")
        .into_iter()
        .map(|megabytes| (megabytes, 0));
    let small = numbers("SHOAL_SMALL_FILES", "100000")
        .into_iter()
        .map(|files| (1, files));
    println!(
        "| file system | busy files, MiB | quiet files | median freeze, ms | range, ms |\n|---|---|---|---|---|"
    );
    for (megabytes, files) in busy.chain(small) {
        for file_system in ["ext4", "xfs"] {
            let [least, _, median, _, most] = measure(file_system, megabytes, files);
            println!("| {file_system} | {megabytes} | {files} | {median} | {least} to {most} |");
        }
    }
}

/// Five freezes in milliseconds, sorted.
fn measure(file_system: &str, megabytes: u64, files: u64) -> [i64; 5] {
    let c = cluster_on(file_system, 2 * megabytes + files / 16 + 4096);
    let create = format!(
        "service create -d --name db --mount src=data,dst=/data -l shoal.volumes.standby=3s -l shoal.volumes.max-freeze=60s \
         -e LARGE={} -e MB={} -e SMALL={files} {IMAGE}",
        megabytes.div_ceil(FILE_MB),
        megabytes.min(FILE_MB)
    );
    sh(&c.hosts[0], &create, WRITER);
    allow_standby(&c);
    if files > 0 {
        std::thread::sleep(SETTLE);
    }
    next_point(&c.hosts[0]);
    let mut times = [(); 5].map(|()| next_point(&c.hosts[0]).freeze_time / 1_000_000);
    times.sort();
    times
}
