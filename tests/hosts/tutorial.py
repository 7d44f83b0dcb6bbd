"""Follows docs/start/tutorial.md on a laptop and three bare servers, until the lost server is reinstalled.

It checks each exit status and the shop's pages; tests/cluster/tests/it/tutorial.rs compares all output. Before the shop, it types
first_service.txt on the servers, where `docker` is the package's stand-in.
"""

import re
import time
from contextlib import ExitStack

import bare
import up
from cluster import SLOWDOWN
from machine import Files, Machine, MachineError, Result

ROOT = bare.HERE.parents[1]
# A direction, or a command with the first line after it.
STEP = re.compile(r"^<!-- test: (.*) -->$|^\$ (.*)(?=\n(.*))", re.MULTILINE)
# A reader would repeat these until the cluster has caught up.
QUERY = re.compile(r"curl [^?]*$|shoal (status|node ls|data ls)")
CURL = "curl -sS -m 300 --connect-timeout 30 --cacert ~/ingress.pem --resolve shop.lan:443:192.0.2.1,192.0.2.2,192.0.2.3 "
# The user's home already has the shop. Its name is private here, so its certificate is from the cluster's CA.
SUBSTITUTES = {
    "cp -r deploy/examples/shop ~/shop": "true",
    "shop.example.com": "shop.lan",
    "ingress enable": "ingress enable --acme-directory https://127.0.0.1:1/unused",
    "s3://BUCKET": f"s3:https://{up.INTERNET}:8443/backups",
    "ID=... ": "ID=test-access-key ",
    "KEY=...": "KEY=test-secret-key",
    "curl ": CURL,
}


class Reader:
    def __init__(self, laptop: bare.Laptop) -> None:
        self.laptop = laptop
        self.shell_state = f"export POSTGRES_IMAGE={up.INTERNET}:5000/postgres\n"

    def follow(self, command: str, status: int = 0, page: str | None = None) -> Result:
        deadline = time.monotonic() + (120 * SLOWDOWN if QUERY.match(command) else 0)
        for shown, own in SUBSTITUTES.items():
            command = command.replace(shown, own)
        print(f"  {time.strftime('%X')} $ {command}", flush=True)
        while True:
            result = self.laptop.run(up.as_user(self.laptop, self.shell_state + command))
            if result.status == status and (page is None or result.lines == [page]):
                break
            if time.monotonic() > deadline:
                raise MachineError(f"{command}: status {result.status}: {result.lines}")
            time.sleep(SLOWDOWN)
        if command.startswith(("cd ", "export ")):
            self.shell_state += f"{command}\n"
        return result


def run_first_service(laptop: bare.Laptop, nodes: dict[str, Machine]) -> None:
    # Stands in for the pull of the base image.
    if not laptop.run("shoal -H ssh://root@node1 import busybox.tar busybox", echo=False).passed:
        raise MachineError("could not import busybox on node1")
    session = (ROOT / "tests/cluster/tests/it/first_service.txt").read_text().replace("\\\n", "").replace("10.0.0.", "192.0.2.")
    for name, command, expected in re.findall(r"^(node\d)\$ (.*)(?:\n(?!node\d\$)(.+))?", session, re.MULTILINE):
        result = nodes[name].run(f"[ ! -d web ] || cd web; {command}", echo=False)
        output = "\n".join(result.lines)
        # The next commands check whether the right update was rolled back.
        if not (result.passed or "service rolled back" in output) or expected not in ("", output):
            raise MachineError(f"{command}: status {result.status}: {output}")
        print(f"  ok: {command[:70]}", flush=True)


def follow_page(laptop: bare.Laptop, nodes: dict[str, Machine]) -> None:
    reader, status = Reader(laptop), 0
    reader.follow("install_client")
    for direction, command, shown in STEP.findall((ROOT / "docs/start/tutorial.md").read_text()):
        if direction == "the server is reinstalled":
            return
        if direction == "the next shoal command fails":
            status = 1
        elif direction == "the database's server is lost":
            tasks = reader.follow("shoal service ps --filter desired-state=running --format {{.Node}} shop_db")
            nodes.pop(tasks.lines[-1]).close()
        elif not command.startswith("shoal "):
            reader.follow(command, page=shown if QUERY.match(command) else None)
        else:
            reader.follow(command, status)
            if command.startswith("shoal swarm up"):
                run_first_service(laptop, nodes)
            elif command == "shoal stack deploy":
                reader.follow("shoal ingress ca >~/ingress.pem")
            status = 0
    raise MachineError("the page has ended before the lost server was reinstalled")


def run(files: Files) -> bool:
    with ExitStack() as stack:
        laptop, machines = bare.start(files, stack)
        up.start_internet(laptop, machines, stack)
        nodes = {node.name: node for node in machines}
        try:
            follow_page(laptop, nodes)
        except MachineError as error:
            print(f"  FAILED: {error}")
            for node in nodes.values():
                node.save_journal(f"tutorial-{node.name}")
            return False
    return True
