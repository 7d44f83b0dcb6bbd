"""The group `build` of bench.py: Dockerfiles through the classic builder and through buildx."""
import os
import resource
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

from labapi import Peer, now

Add = Callable[[str, float], None]


class Run(Protocol):
    tmp: str
    buildx: bool


TEN_STEPS = """FROM busybox
LABEL a=b
ENV X=1 Y=2
WORKDIR /app
COPY a.txt /app/a.txt
RUN echo one > /app/one
RUN mkdir -p /app/d && cp a.txt d/
COPY dir /app/dir
RUN echo $X > /app/two
CMD ["cat", "/app/two"]
"""


def doors(run: Run) -> list[str]:
    return ["classic", "buildx"] if run.buildx else ["classic"]


def project(run: Run, name: str, dockerfile: str) -> Path:
    folder = Path(run.tmp, name)
    (folder / "dir").mkdir(parents=True, exist_ok=True)
    (folder / "Dockerfile").write_text(dockerfile)
    return folder


def build(peer: Peer, door: str, folder: Path, *flags: str) -> float:
    """Milliseconds that the docker CLI takes."""
    words = ["buildx", "build"] if door == "buildx" else ["build"]
    start = now()
    peer.docker(*words, "-q", "-t", "labbuild", *flags, str(folder), env={"DOCKER_BUILDKIT": str(int(door == "buildx"))})
    return (now() - start) * 1e3


def clients_cpu_ms() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (used.ru_utime + used.ru_stime) * 1e3


def forget(peer: Peer) -> None:
    peer.docker("rmi", "-f", "labbuild")
    peer.api("POST", "/images/prune")
    peer.api("POST", "/build/prune?all=1")
    os.sync()


def fill(folder: Path, megabytes: int) -> None:
    """Files of 10 MB that no build has seen."""
    block = os.urandom(10_000_000 - 8)
    for n in range(megabytes // 10):
        (folder / "dir" / str(n)).write_bytes(n.to_bytes(8) + block)
    os.sync()


def ten_steps(peer: Peer, add: Add, run: Run) -> None:
    folder = project(run, "ten", TEN_STEPS)
    (folder / "a.txt").write_text("a" * 1000)
    for n in range(20):
        (folder / "dir" / f"f{n}").write_text(str(n) * 500)
    for door in doors(run):
        add(f"build_{door}_cold_ms", build(peer, door, folder, "--no-cache"))
        for _ in range(3):
            before = clients_cpu_ms()
            add(f"build_{door}_cached_ms", build(peer, door, folder))
            add(f"build_{door}_cached_client_cpu_ms", clients_cpu_ms() - before)
        peer.docker("rmi", "-f", "labbuild")


def run_step(peer: Peer, add: Add, run: Run) -> None:
    """What one more RUN takes, its process included."""
    folders = [project(run, f"run{n}", "FROM busybox\n" + 'RUN ["true"]\n' * n) for n in (1, 11)]
    one, eleven = (build(peer, "classic", folder, "--no-cache") for folder in folders)
    add("build_run_step_ms", (eleven - one) / 10)


def waiting_stages(peer: Peer, add: Add, run: Run) -> None:
    stages = "".join(f"FROM busybox AS s{n}\nRUN sleep 2; touch /{n}\n" for n in range(4))
    last = "FROM scratch\n" + "".join(f"COPY --from=s{n} /{n} /\n" for n in range(4))
    add("build_4_stages_of_2s_ms", build(peer, doors(run)[-1], project(run, "stages", stages + last), "--no-cache"))


def many_files(peer: Peer, add: Add, run: Run) -> None:
    folder = project(run, f"many-{peer.name}", "FROM busybox\nCOPY dir /dir\n")
    changed, door = folder / "dir/0/0", doors(run)[-1]
    if not changed.exists():
        for n in range(20_000):
            file = folder / "dir" / str(n // 100) / str(n)
            file.parent.mkdir(exist_ok=True)
            file.write_text(f"{n:9}\n" * 100)
        build(peer, door, folder)
    changed.write_bytes(os.urandom(1000))
    os.sync()
    add("build_20000_files_one_changed_ms", build(peer, door, folder))


def large_copy(peer: Peer, add: Add, run: Run) -> None:
    folder = project(run, "large", "FROM busybox\nCOPY dir /dir\n")
    for door in doors(run):
        fill(folder, 200)
        add(f"build_{door}_copy_200MB_ms", build(peer, door, folder))
        forget(peer)


def huge_context(peer: Peer, add: Add, run: Run) -> None:
    folder = project(run, "huge", "FROM busybox\nCOPY dir /dir\n")
    fill(folder, 2000)
    for door in doors(run):
        grown, _ = peer.peak(lambda door=door: build(peer, door, folder))
        add(f"build_{door}_2GB_daemon_growth_MiB", grown)
        # Growth alone counts against a daemon that frees more memory between builds.
        peak_kib = Path(f"/proc/{peer.pid}/status").read_text().split("VmHWM:")[1].split()[0]
        add(f"build_{door}_2GB_daemon_peak_MiB", int(peak_kib) / 1024)
        forget(peer)
    shutil.rmtree(folder)


# Each with its repetitions.
PARTS = [(ten_steps, 7), (run_step, 11), (waiting_stages, 5), (large_copy, 5), (many_files, 5), (huge_context, 5)]
