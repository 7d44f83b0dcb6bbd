"""Three managers on rented servers with every feature on, and the people who use them. Each command runs on a test host."""

import os
import shutil
import subprocess
import threading
from pathlib import Path

PROGRAMS = Path(os.environ["SHOAL_TEST_BIN"])
WORLD = Path(os.environ["SHOAL_TEST_WORLD"])
NODES = {f"node{n}": f"10.0.0.{n}" for n in (1, 2, 3)}
STACKS = ("shop", "blog", "wiki")
METRICS_PORT = 9323


def test_host(command: str, *arguments: str | Path) -> list[str | Path]:
    return [os.environ["SHOAL_TEST_HOST"], command, WORLD, *arguments]


def run(command: list[str | Path], status: int | None = 0, directory: Path = WORLD) -> str:
    """Returns the output. With a status of None, any is accepted."""
    result = subprocess.run(command, cwd=directory, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=900)
    assert status in (None, result.returncode), f"{command} ended with {result.returncode}:\n{result.stdout}{result.stderr}"
    return result.stdout


def admin(node: str, line: str, status: int | None = 0) -> str:
    return run(test_host("exec", node, PROGRAMS / "shoal", "-H", f"unix://{WORLD}/{node}/shoal.sock", *line.split()), status)


def deployer(line: str, *variables: str) -> list[str | Path]:
    return test_host("exec", "laptop", "env", *variables, PROGRAMS / "shoal", "--context", "ci", *line.split())


def form() -> None:
    for name in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith(("XDG_", "DOCKER_"))]:
        del os.environ[name]
    os.environ["HOME"] = str(WORLD)
    tools = [str(Path(os.environ[name]).parent) for name in ("SHOAL_TEST_RESTIC", "SHOAL_TEST_COMPOSE")]
    os.environ["PATH"] = ":".join([*tools, os.environ["PATH"]])

    for number, (node, address) in enumerate(NODES.items(), 1):
        run(test_host("server", node, "generic", str(number)))
        run(test_host("start", node, PROGRAMS, f"--metrics-addr={address}:{METRICS_PORT}"))
        if number == 1:
            admin(node, f"swarm init --advertise-addr {address}")
        else:
            token = admin("node1", "swarm join-token -q manager")
            admin(node, f"swarm join --advertise-addr {address} --token {token} {NODES['node1']}:2377")
    run(test_host("outsider", "laptop", "generic", "9"))

    (WORLD / "repository").mkdir()
    admin("node1", f"backup target add --default --key-file recovery.key offsite {WORLD}/repository")
    # Names below `.internal` get their certificates from the cluster's own CA.
    admin("node1", "ingress enable")
    stacks = " ".join(f"--stack {stack}" for stack in STACKS)
    admin("node1", f"user add ci --role deployer {stacks} --allow-build --host {NODES['node1']} -o ci.tar")
    run(test_host("exec", "laptop", PROGRAMS / "shoal", "context", "import", "ci", "ci.tar"))
    for stack in STACKS:
        shutil.copytree(Path(__file__).parent / "project", WORLD / stack)
        shutil.copy("/bin/busybox", WORLD / stack)
        write_release(stack, 0)
    admin("node1", f"build --quiet --tag soak/base {STACKS[0]}")


def write_release(stack: str, number: int, broken: str = "") -> None:
    files = {
        "release/index.html": f"{stack} {number}",
        "release/migrate": f"echo migration {number}",
        "release/serve": "exec httpd -f -vv -p 8080 -h /www",
        "static/style.css": f"/* {stack} {number // 2} */",
    }
    if broken:
        files[broken] = "echo broken; exit 1"
    for name, text in files.items():
        path = WORLD / stack / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text + "\n")


def deploy(stack: str, number: int) -> None:
    """Of ten deploys, one has a failing job, one a crashing server, and one is rolled back. Every third changes the secret."""
    broken = {3: "release/migrate", 6: "release/serve"}.get(number % 10, "")
    write_release(stack, number, broken)
    run(deployer(f"stack deploy {stack}", f"TOKEN=token-{number // 3}"), 1 if broken else 0, WORLD / stack)
    if number % 10 == 8:
        run(deployer(f"stack rollback {stack}"))


def curl(node: str, stack: str, path: str, *options: str) -> list[str | Path]:
    target = ["--resolve", f"{stack}.internal:443:{NODES[node]}", f"https://{stack}.internal{path}"]
    return test_host("exec", "laptop", "curl", "--silent", "--fail", "--cacert", "root.pem", *options, *target)


def visit_slowly(node: str, stack: str, stop: threading.Event) -> None:
    """Each download outlasts a deploy, and is abandoned."""
    while not stop.wait(1):
        run(curl(node, stack, "/large", "--limit-rate", "50k", "--max-time", "25", "--output", "/dev/null"), None)


def follow(line: str, stop: threading.Event) -> None:
    with subprocess.Popen(deployer(line), stdout=subprocess.DEVNULL) as process:
        stop.wait()
        process.terminate()


def look_around(number: int) -> None:
    """Visits the sites and reads what an operator reads, through another node each time."""
    node, stack = list(NODES)[number % 3], STACKS[number // 3 % 3]
    for site in STACKS:
        assert run(curl(node, site, "/", "--retry", "5", "--retry-all-errors")).startswith(site)
    for address in NODES.values():
        run(test_host("exec", "laptop", "curl", "--silent", "--fail", f"http://{address}:{METRICS_PORT}/metrics"))
    for line in (f"stack logs --tail 20 {stack}", f"stack history {stack}", "audit --since 1m", "data ls"):
        admin(node, line)
    admin(node, "status", None)
    # The default schedule is nightly.
    if number % 10 == 0:
        admin(node, "backup run")
