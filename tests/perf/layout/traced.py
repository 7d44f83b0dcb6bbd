"""A lab node whose daemon reports the functions that it runs."""
import os
import signal
import subprocess
import time
from array import array
from collections.abc import Callable
from pathlib import Path

NODE = Path(__file__).resolve().parents[1] / "node"
TIMEOUT_SECONDS = 60


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {what}")
        time.sleep(0.05)


class Node:
    def __init__(self, number: int, folder: Path) -> None:
        """`folder` has the programs and the tracer."""
        self.name, self.address, self.folder = f"traced{number}", f"10.99.0.{200 + number}", folder
        self.log = folder / f"{self.name}.hits"

    def control(self, verb: str, *arguments: str) -> str:
        environment = os.environ | {"LAUNCH": "traced", "NODE_BIND": f"{self.folder}:/opt/shoal"}
        return subprocess.check_output([NODE, verb, self.name, *arguments], env=environment, text=True).strip()

    def docker(self, words: str, *arguments: str, **variables: str) -> str:
        command = [os.environ.get("DOCKER", "docker"), *words.split(), *arguments]
        environment = os.environ | variables | {"DOCKER_HOST": f"unix://{self.control('sock')}"}
        return subprocess.check_output(command, env=environment, text=True, timeout=TIMEOUT_SECONDS).strip()

    def start(self, *flags: str) -> None:
        self.control("start", *flags)
        wait_until(f"the socket of {self.name}", Path(self.control("sock")).exists)

    def hits(self) -> set[int]:
        return set(array("I", self.log.read_bytes()))

    def reset(self) -> None:
        """Forgets what has run so far."""
        self.log.write_bytes(b"")
        os.kill(int(self.control("pid")), signal.SIGRTMAX)
        wait_until(f"the breakpoints of {self.name}", lambda: 0 in self.hits())
