"""Network and IPAM plugins that misbehave, and daemons that are killed, on our engine only."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from engines import start_ours

from .session import Session, wait_until

KINDS = "NetworkDriver,IpamDriver"
CREATE = "network create -d rec --ipam-driver rec"
RUN = "run -d --network one --name"
STOP = ["RevokeExternalConnectivity", "Leave", "DeleteEndpoint", "ReleaseAddress"]
REMOVE = ["ReleaseAddress", "ReleasePool", "DeleteNetwork"]


def take_calls(s: Session) -> list[str]:
    """The methods called since the last time, without the handshake."""
    calls = s.new_calls()
    s.seen += len(calls)
    methods = [call.name.partition(".")[2] for call in calls if "." in call.name]
    return [method for method in methods if method not in ("Activate", "GetCapabilities")]


def expect_calls(s: Session, *expected: str) -> None:
    wait_until(expected[-1], lambda: sum(call.name.partition(".")[2] in expected for call in s.new_calls()) >= len(expected))
    found = take_calls(s)
    assert found == list(expected), found


def expect_error(s: Session, command: str, text: str) -> None:
    result = s.run(command)
    assert result.returncode != 0 and text in result.stderr, f"{command}: {result.stderr}"


def expect_nothing_left(s: Session) -> None:
    root = Path(f"/proc/{s.engine.pid}/root")
    for folder in (root / "run/engine/netns", Path(f"{root}{s.engine.folder}/data/root/networks/undo")):
        wait_until(f"{folder} to be empty", lambda folder=folder: not os.listdir(folder))  # type: ignore[misc]
    assert "rec" not in Path(f"/proc/{s.engine.pid}/net/dev").read_text().split("\n", 2)[2]


def restart_daemon(s: Session) -> None:
    """The new daemon has not seen the network being created."""
    s.require("volume create marker")
    s.require("volume rm marker")
    s.engine.signal_daemon(signal.SIGKILL)

    def is_new() -> bool:
        events = s.run(f"events --since 0 --until {time.time():.3f}")
        return events.returncode == 0 and "marker" not in events.stdout

    wait_until("the new daemon", is_new)


def replace(s: Session, plugin: subprocess.Popen[bytes], *options: str) -> subprocess.Popen[bytes]:
    plugin.kill()
    plugin.wait()
    return s.start_plain(KINDS, *options)


def nonsense(s: Session) -> None:
    """Each invalid response is refused by name and undone, on a start and on a connect."""
    s.start_plain(KINDS)
    s.require(f"{CREATE} one")
    assert "rec" in s.require("info -f {{.Plugins.Network}}")
    s.require("run -d --name web -p 8080:80 busybox sleep 1000")
    state = "exec web sh -c 'ip -o addr; ip route'"
    before = s.require(state), s.require("port web")
    cases: list[tuple[dict[str, Any], str]] = [
        ({"Gateway": "nowhere"}, 'Gateway "nowhere" is not an IPv4 address'),
        ({"Gateway": 7}, "NetworkDriver.Join"),
        ({"InterfaceName": {"SrcName": "missing"}}, "failed to add interface missing"),
        ({"StaticRoutes": [{"Destination": "10.9.0.0/16", "NextHop": "203.0.113.1"}]}, "add a route to 10.9.0.0/16"),
        ({"Gateway": "203.0.113.1"}, "add a default route via 203.0.113.1"),
    ]
    for join, text in cases:
        settings = {"GwPriority": 1, "DriverOpts": {"join": json.dumps(join)}}
        request = {"Image": "busybox", "NetworkingConfig": {"EndpointsConfig": {"one": settings}}}
        container = s.engine.require("POST", "/containers/create", request).json()["Id"]
        connect = {"Container": "web", "EndpointConfig": settings}
        for path, body in ((f"/containers/{container}/start", None), ("/networks/one/connect", connect)):
            s.skip_calls()
            response = s.engine.request("POST", path, body)
            assert response.status == 500 and text in response.json()["message"], response.body
            expect_calls(s, "RequestAddress", "CreateEndpoint", "Join", "Leave", "DeleteEndpoint", "ReleaseAddress")
        assert (s.require(state), s.require("port web")) == before, join
    expect_error(s, "run --network name=one,driver-opt=address=10.77.0.9/24 busybox true", "changes the Address")
    expect_calls(s, "RequestAddress", "CreateEndpoint", "DeleteEndpoint", "ReleaseAddress")
    # The recorder offers the same pool again.
    expect_error(s, f"{CREATE} two", "overlaps a subnet of this host")
    s.require("network rm one")
    expect_nothing_left(s)


def global_scope(s: Session) -> None:
    s.start_plain(KINDS, "global-scope")
    expect_error(s, f"{CREATE} one", "has global scope, which is not supported")
    expect_error(s, "network create -d missing one", 'plugin "missing" not found')
    assert take_calls(s) == []


def restarts(s: Session) -> None:
    """A restart keeps endpoints, replays IPAM requests, and finishes the cleanup that a dead plugin had missed."""
    plugin = s.start_plain(KINDS, "replay")
    s.require(f"{CREATE} one")
    for name in ("kept", "removed"):
        s.require(f"{RUN} {name} busybox sleep 1000")
    routes = s.require("exec kept ip route")
    plugin.kill()
    plugin.wait()
    s.skip_calls()
    s.require("rm -f removed")
    restart_daemon(s)
    plugin = replace(s, plugin, "replay")
    expect_calls(s, *STOP, "RequestPool", "RequestAddress", "RequestAddress")
    assert s.require("exec kept ip route") == routes
    assert "10.77.0.101" in s.require("exec kept nslookup kept. 127.0.0.11")
    s.require("rm -f kept")
    expect_calls(s, *STOP)

    # The daemon dies while the plugin has not answered.
    plugin.send_signal(signal.SIGSTOP)
    s.require("network rm one")
    restart_daemon(s)
    plugin = replace(s, plugin)
    expect_calls(s, *REMOVE)
    expect_nothing_left(s)


def managed(s: Session) -> None:
    """A plugin in its own PID namespace can open the SandboxKey, and stays in use across a restart."""
    s.create_managed(KINDS, "open-sandbox", binds=("/var/run/docker/netns",))
    s.require("plugin enable rec")
    s.require(f"{CREATE} one")
    s.require(f"{RUN} web busybox sleep 1000")
    (inode,) = (call.body["inode"] for call in s.new_calls() if call.name == "namespace")
    assert s.require("exec web readlink /proc/self/ns/net") == f"net:[{inode}]\n"
    assert "rec:latest" in s.require("info -f {{.Plugins.Network}}")
    restart_daemon(s)
    expect_error(s, "plugin disable rec", "is in use")
    s.skip_calls()
    s.require("rm -f web")
    s.require("network rm one")
    expect_calls(s, *STOP, *REMOVE)
    expect_nothing_left(s)
    s.require("plugin disable rec")


def hang(s: Session) -> None:
    """A request that times out fails after 30 s, and is undone. Too slow for the normal suite."""
    plugin = s.start_plain("NetworkDriver")
    s.require("network create -d rec one")
    s.require("run --rm --network one busybox true")
    s.skip_calls()
    plugin.send_signal(signal.SIGSTOP)
    expect_error(s, f"{RUN} web busybox true", "NetworkDriver.CreateEndpoint within 30s")
    s.require("run --rm busybox true")
    plugin.send_signal(signal.SIGCONT)
    wait_until("DeleteEndpoint", s.called("NetworkDriver.DeleteEndpoint"))
    s.require("start web")


def run(*cases: str) -> None:
    for case in cases or ("nonsense", "global_scope", "restarts", "managed"):
        started = time.monotonic()
        with start_ours(respawn=True) as engine, ExitStack() as cleanup:
            s = Session(engine, cleanup)
            try:
                globals()[case](s)
            except Exception:
                print(*s.new_calls(), engine.log()[-3000:], sep="\n")
                raise
        print(f"{case}: passed in {time.monotonic() - started:.1f} s")
