"""Log plugins that hang or restart, on our engine only: the reference blocks the container or loses records."""

from __future__ import annotations

import os
import signal
import statistics
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from engines import start_ours

from .session import Session, wait_until

RUN = "run -d --network none --log-driver rec"


def restarts() -> None:
    """The daemon and the plugin are killed while the plugin has unread records. Every line arrives all the same."""
    with start_ours(respawn=True) as engine, ExitStack() as cleanup:
        s = Session(engine, cleanup)
        plugin = s.start_plain("LogDriver", "read-logs")
        s.require(f"{RUN} --name app busybox sleep 1000")

        def write(first: int) -> None:
            s.require(f"exec app sh -c 'seq {first} {first + 9999} > /proc/1/fd/1'")

        def wait_for(last: int) -> None:
            expected = {str(number) for number in range(1, last + 1)}
            wait_until(f"lines 1 to {last}", lambda: set(s.journal.with_suffix(".lines").read_text().split()) == expected)

        write(1)
        wait_for(10000)
        plugin.send_signal(signal.SIGSTOP)
        write(10001)
        wait_until("the local file to replace the plugin", s.prints("logs --tail 1 app", "20000"))
        plugin.kill()
        plugin.wait()
        plugin = s.start_plain("LogDriver", "read-logs")
        wait_for(20000)

        s.skip_calls()
        plugin.send_signal(signal.SIGSTOP)
        write(20001)
        engine.signal_daemon(signal.SIGKILL)
        wait_until("the new daemon", s.prints("ps", "Up"))
        plugin.send_signal(signal.SIGCONT)
        wait_for(30000)

        # The log outlives its container, and the plugin learns of the end of all three sessions.
        plugin.send_signal(signal.SIGSTOP)
        write(30001)
        s.require("rm -f app")
        plugin.send_signal(signal.SIGCONT)
        wait_for(40000)
        wait_until("StopLogging", s.called("LogDriver.StopLogging", 3))
        fifos = f"/proc/{engine.pid}/root/run/docker/logging"
        wait_until("the FIFOs to be deleted", lambda: not os.listdir(fifos))
        assert "log_lost" not in s.require(f"events --since 0 --until {time.time():.3f}")

        plugin.send_signal(signal.SIGSTOP)
        assert s.require("run --rm --network none --log-driver rec busybox echo started") == "started\n"


def stall(megabytes: int = 1000, rounds: int = 5) -> None:
    """A container writes at 90 % or more of its usual speed while its plugin is stopped, and is removed within 1 s."""
    with start_ours() as engine, ExitStack() as cleanup:
        s = Session(engine, cleanup)
        plugin = s.start_plain("LogDriver")
        data = f"/proc/{engine.pid}/root{engine.folder}/data/root"
        # The fastest built-in configuration is the measure.
        drivers = {"local": "local --log-opt compress=false", "stopped plugin": "rec"}
        results: dict[str, list[tuple[float, float, float]]] = {name: [] for name in drivers}
        for _ in range(rounds):
            for name, driver in drivers.items():
                # Lines of 100 bytes.
                s.require(f"run -d --name app --network none --log-driver {driver} busybox sleep 1000")
                s.require(f"exec app sh -c 'yes {'x' * 99} | head -n 10000 > /megabyte'")
                plugin.send_signal(signal.SIGSTOP)
                cpu, start = cpu_seconds(engine.pid), time.monotonic()
                s.require(f"exec app sh -c 'cat $(yes /megabyte | head -n {megabytes}) > /proc/1/fd/1'", timeout=600)
                cpu, written = cpu_seconds(engine.pid) - cpu, time.monotonic()
                s.require("rm -f app")
                results[name].append((written - start, cpu, time.monotonic() - written))
                print(name, *(f"{figure:.2f}" for figure in results[name][-1]), flush=True)
                plugin.kill()
                plugin.wait()
                if name == "stopped plugin":
                    # Otherwise the next round would share the CPU with this one's delivery.
                    wait_until("the log to be given up", lambda: not os.listdir(f"{data}/unsent-logs"))
                plugin = s.start_plain("LogDriver")
    medians = {name: [statistics.median(column) for column in zip(*rows, strict=True)] for name, rows in results.items()}
    for name, (seconds, cpu, removal) in medians.items():
        print(f"{name:15} {megabytes} MB in {seconds:.2f} s, {cpu:.2f} CPU seconds; docker rm -f in {removal:.2f} s")
    seconds, _, removal = medians["stopped plugin"]
    speed = medians["local"][0] / seconds
    print(f"speed with a stopped plugin: {speed:.0%} of the local driver's")
    assert speed >= 0.9 and removal < 1


def cpu_seconds(pid: int) -> float:
    """Of the engine's processes, and of their children that have exited."""
    ticks = 0
    for stat in Path(f"/proc/{pid}/root/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            ticks += sum(map(int, stat.read_text().rpartition(")")[2].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")
