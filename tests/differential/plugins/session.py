"""One engine, the recorder, and the transcript of the commands and of the calls that each one caused."""

from __future__ import annotations

import io
import json
import os
import re
import shlex
import subprocess
import sys
import tarfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from typing import Any

from engines import API_VERSION, Engine, busybox_rootfs

from .transcript import Call, Normaliser, Step

RECORDER = Path(__file__).with_name("recorder.py")
PYTHON = os.path.realpath(sys.executable)
TIMEOUT = 60


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {what}")
        time.sleep(0.02)


@cache
def python_files() -> list[str]:
    """The interpreter, the modules that the recorder imports, and their shared libraries."""
    listing = "import runpy, sys; runpy.run_path(sys.argv[1]); print(*(getattr(m, '__file__', '') for m in sys.modules.values()))"
    modules = subprocess.check_output([PYTHON, "-ISB", "-c", listing, RECORDER], text=True).split()
    programs = [PYTHON, *(module for module in modules if module.endswith(".so"))]
    libraries = re.findall(r"(/\S+) \(0x", subprocess.check_output(["ldd", *programs], text=True))
    return sorted({PYTHON, *modules, *libraries} - {"None"})


class Session:
    def __init__(self, engine: Engine, cleanup: ExitStack) -> None:
        self.engine, self.cleanup = engine, cleanup
        self.steps: list[Step] = []
        self.normaliser = Normaliser()
        self.journal = engine.folder / "recorder/journal"
        self.journal.parent.mkdir()
        self.journal.touch()
        self.seen = 0
        engine.import_image("busybox", busybox_rootfs())

    def start_plain(self, kinds: str, *options: str) -> subprocess.Popen[bytes]:
        """Runs the recorder as the plain plugin `rec`, in the engine's network namespace."""
        root = f"/proc/{self.engine.pid}/root"
        socket = Path(root, "run/docker/plugins/rec.sock")
        socket.unlink(missing_ok=True)
        enter = ["setpriv", "--pdeathsig", "KILL", "nsenter", f"--net=/proc/{self.engine.pid}/ns/net"]
        process = subprocess.Popen([*enter, PYTHON, "-ISB", RECORDER, socket, self.journal, root, kinds, *options])
        self.cleanup.enter_context(process)
        self.cleanup.callback(process.kill)
        wait_until("the recorder's socket", socket.exists)
        return process

    def create_managed(self, kinds: str, *options: str, binds: tuple[str, ...] = ()) -> None:
        """Installs the recorder as the managed plugin `rec`, disabled."""
        mounts = {str(self.journal.parent): "/out", **{path: path for path in binds}}
        config = {
            "entrypoint": [PYTHON, "-ISB", "/recorder.py", "/run/docker/plugins/rec.sock", "/out/journal", "/", kinds, *options],
            "interface": {"socket": "rec.sock", "types": [f"docker.{kind.lower()}/1.0" for kind in kinds.split(",")]},
            "network": {"type": "host"},
            "linux": {"capabilities": ["CAP_NET_ADMIN"]},
            "mounts": [{"type": "bind", "source": source, "destination": to, "options": ["rbind"]} for source, to in mounts.items()],
        }
        packed, text = io.BytesIO(), json.dumps(config).encode()
        with tarfile.open(fileobj=packed, mode="w", dereference=True) as archive:
            entry = tarfile.TarInfo("config.json")
            entry.size = len(text)
            archive.addfile(entry, io.BytesIO(text))
            archive.add(RECORDER.parent, "rootfs", recursive=False)
            archive.add(RECORDER, "rootfs/recorder.py")
            for path in python_files():
                archive.add(path, f"rootfs{path}")
        self.engine.require("POST", "/plugins/create?name=rec", packed.getvalue())

    def run(self, command: str, timeout: float = TIMEOUT) -> subprocess.CompletedProcess[str]:
        """Runs the docker CLI without adding a step."""
        environment = {"DOCKER_HOST": self.engine.url, "DOCKER_API_VERSION": API_VERSION, "DOCKER_CONFIG": str(self.engine.folder)}
        arguments = [os.environ["DOCKER"], *shlex.split(command)]
        return subprocess.run(
            arguments, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout, check=False
        )

    def require(self, command: str, timeout: float = TIMEOUT) -> str:
        result = self.run(command, timeout)
        if result.returncode != 0:
            raise RuntimeError(f"docker {command}: {result.stderr}")
        return result.stdout

    def docker(self, command: str, *, output: bool = False, until: Callable[[], object] | None = None) -> None:
        """A step. Its result is the error, or with `output` what the command printed. `until` waits for its later effects."""
        result = self.run(command)
        if until and result.returncode == 0:
            wait_until(f"the effect of `docker {command}`", until)
        error = re.search(r"Error response from daemon: (.*)", result.stderr)
        failure = f"failed: {error[1] if error else result.stderr.strip()}"
        self.add_step(f"docker {command}", failure if result.returncode else result.stdout if output else "")

    def request(self, method: str, path: str, body: Any = None) -> None:
        """A step without the CLI, whose headers depend on its version."""
        response = self.engine.request(method, path, body)
        self.add_step(f"{method} {path}", f"{response.status} {response.json()['message'] if response.status >= 400 else ''}")

    def called(self, name: str, count: int = 1) -> Callable[[], bool]:
        return lambda: sum(call.name == name for call in self.new_calls()) >= count

    def prints(self, command: str, text: str, count: int = 1) -> Callable[[], bool]:
        return lambda: self.run(command).stdout.count(text) >= count

    def new_calls(self) -> list[Call]:
        return [Call(**json.loads(line)) for line in self.journal.read_text().split("\n")[self.seen : -1]]

    def skip_calls(self) -> None:
        self.seen += len(self.new_calls())

    def add_step(self, command: str, result: str) -> None:
        calls = self.new_calls()
        self.seen += len(calls)
        normalised = [Call(call.name, self.normaliser.value(call.body)) for call in calls]
        self.steps.append(Step(command, self.normaliser.value(result, "result"), normalised))
