"""Real rclone as a managed plugin: each engine installs what the other has pushed, and writes to a volume of it.

    python3 -m plugins.rclone RCLONE FUSERMOUNT3

Our daemon is killed and its programs are replaced several times while a container writes.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path

from engines import Engine, start_ours, start_reference

from .session import Session, wait_until

REGISTRY = "127.0.0.1:5000"
KILLS = 5
# Appends a line for each file that it has written and read back, until /stop exists.
WRITER = (
    "i=0; until [ -e /stop ]; do i=$((i+1)); echo $i >/v/$i && [ $(cat /v/$i) = $i ] || exit 1; echo $i; sleep 0.01; done"
)
CONFIG = {
    "entrypoint": ["/bin/rclone", "serve", "docker", "--base-dir", "/mnt", "--cache-dir", "/cache"],
    "interface": {"socket": "rclone.sock", "types": ["docker.volumedriver/1.0"]},
    "linux": {"capabilities": ["CAP_SYS_ADMIN"], "devices": [{"path": "/dev/fuse"}]},
    "mounts": [
        {"name": "data", "type": "bind", "source": "/tmp", "destination": "/data", "options": ["rbind"], "settable": ["source"]}
    ],
    "network": {"type": "host"},
    "propagatedMount": "/mnt",
}


def pack(directory: Path, programs: list[str]) -> None:
    root = directory / "rootfs"
    for name in ("bin", "cache", "etc"):
        (root / name).mkdir(parents=True)
    for program in programs:
        shutil.copy(program, root / "bin")
        listing = subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout
        for library in re.findall(r"(/\S+) \(0x", listing):
            (root / library[1:]).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(library, root / library[1:])
    (directory / "config.json").write_text(json.dumps(CONFIG))


def start_registry(session: Session, scratch: Path) -> None:
    """Each engine has its own server of the same storage on its loopback."""
    config = scratch / "registry.json"
    storage = {"filesystem": {"rootdirectory": str(scratch / "registry")}}
    config.write_text(json.dumps({"version": 0.1, "storage": storage, "http": {"addr": REGISTRY}}))
    enter = ["setpriv", "--pdeathsig", "KILL", "nsenter", f"--net=/proc/{session.engine.pid}/ns/net"]
    command = [*enter, os.environ["SHOAL_TEST_REGISTRY"], "serve", str(config)]
    process = session.cleanup.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
    session.cleanup.callback(process.kill)
    wait_until("the registry", lambda: ":1388 00000000:0000 0A" in Path(f"/proc/{session.engine.pid}/net/tcp").read_text())


def replace_programs(source: Path, target: Path) -> None:
    for name in ("shoald", "shoal-shim"):
        shutil.copy(source / name, target / "new")
        (target / "new").rename(target / name)


def responds(engine: Engine) -> bool:
    with suppress(OSError):
        return engine.request("GET", "/_ping").status == 200
    return False


def lines_written(session: Session) -> int:
    return len(session.require("logs writer").split())


def write_files(session: Session, count: int) -> None:
    goal = lines_written(session) + count
    wait_until("the writer", lambda: lines_written(session) >= goal)


def install_and_start_writer(session: Session, remote: str) -> Path:
    data = session.engine.folder / "files"
    data.mkdir()
    session.require(f"plugin install --grant-all-permissions --alias rclone {remote} data.source={data}")
    session.require("volume create -d rclone -o type=alias -o alias-remote=/data -o allow-other=true files")
    session.require(f"run -d --name writer --network none -v files:/v busybox sh -c '{WRITER}'")
    write_files(session, 20)
    return data


def stop_writer_and_remove(session: Session, data: Path) -> None:
    session.require("exec -d writer touch /stop")
    assert session.require("wait writer").strip() == "0", session.run("logs --tail 5 writer")
    count = lines_written(session)
    assert all((data / str(number)).read_text() == f"{number}\n" for number in range(1, count + 1))
    for command in ("rm writer", "volume rm files", "plugin disable rclone", "plugin rm rclone"):
        session.require(command)
    assert len(list(data.iterdir())) == count
    print(f"{session.engine.name}: {count} files written through the other engine's plugin, no error")


def main(programs: list[str]) -> None:
    with ExitStack() as cleanup:
        scratch = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        built = Path(os.environ["SHOAL_TEST_BIN"])
        replace_programs(built, scratch)
        os.environ["SHOAL_TEST_BIN"] = str(scratch)
        ours = Session(cleanup.enter_context(start_ours(respawn=True)), cleanup)
        reference = Session(cleanup.enter_context(start_reference()), cleanup)
        pack(scratch / "plugin", programs)
        for session in (ours, reference):
            start_registry(session, scratch)
            name = f"{REGISTRY}/{session.engine.name}/rclone"
            for command in (f"create {name} {scratch}/plugin", f"push {name}", f"rm {name}"):
                session.require(f"plugin {command}")
        stop_writer_and_remove(reference, install_and_start_writer(reference, f"{REGISTRY}/ours/rclone"))
        data = install_and_start_writer(ours, f"{REGISTRY}/reference/rclone")
        for _ in range(KILLS):
            replace_programs(built, scratch)
            ours.engine.signal_daemon(signal.SIGKILL)
            wait_until("the new daemon", lambda: responds(ours.engine))
            write_files(ours, 20)
        print(f"ours: the daemon was killed and replaced {KILLS} times")
        stop_writer_and_remove(ours, data)


if __name__ == "__main__":
    main(sys.argv[1:])
