"""The commands for each kind of plugin. After a change, record the scenario again."""

from __future__ import annotations

import signal
from collections.abc import Callable

from .session import Session, wait_until

RUN = "run --network none"
STOPPED = "LogDriver.StopLogging"
# Exits at SIGTERM.
IDLE = "busybox sh -c 'trap exit TERM; echo ready; sleep 1000 & wait'"
SHOW_NETWORK = "sh -c 'ip -o -4 addr | awk \"{print \\$2, \\$4}\" | sort; ip route | sort'"


def init_swarm(s: Session) -> None:
    s.require("swarm init --advertise-addr 127.0.0.1")


def log(s: Session) -> None:
    """The recorder is the daemon's default driver."""
    s.start_plain("LogDriver")
    options = "--log-driver rec --log-opt url=x --log-opt tag={{.Own}} --log-opt mode=non-blocking -e A=1 -l b=2"
    s.docker(f"{RUN} --name one {options} busybox sh -c 'echo out; echo err >&2; echo'", until=s.called(STOPPED))
    s.docker("start -a one", until=s.called(STOPPED))
    long_lines = "head -c 40000 /dev/zero | tr \"\\0\" x; echo; printf unfinished"
    s.docker(f"{RUN} --rm --name pieces busybox sh -c '{long_lines}'", until=s.called(STOPPED))
    s.docker(f"{RUN} --rm --name terminal -t busybox echo text", until=s.called(STOPPED))
    s.docker(f"{RUN} --name refused --log-opt refuse=1 busybox true")
    s.docker(f"{RUN} -d --name idle {IDLE}", until=s.prints("logs idle", "ready"))
    s.docker("logs idle", output=True)
    s.docker("rm -f idle", until=s.called(STOPPED))
    s.docker("logs one", output=True)


def log_managed(s: Session) -> None:
    s.create_managed("LogDriver", "read-logs")
    s.docker(f"{RUN} --name early --log-driver rec busybox true")
    s.docker("plugin enable rec")
    s.docker(f"{RUN} -d --name idle --log-driver rec {IDLE}", until=s.journal.with_suffix(".lines").read_text)
    s.docker("logs idle", output=True)
    s.docker("logs --tail 1 --since 1000000000 --until 4000000000 idle", output=True)
    s.docker("plugin disable rec")
    s.docker("stop idle", until=s.called(STOPPED))
    s.docker("logs --follow idle", output=True, until=s.called(STOPPED))
    init_swarm(s)
    service = "service create -d --no-resolve-image --name job --restart-condition none --network host"
    s.docker(f"{service} --log-driver rec --log-opt url=y busybox echo task", until=s.called(STOPPED))
    s.docker("plugin disable -f rec")
    s.docker("start idle")


def network(s: Session) -> None:
    s.start_plain("NetworkDriver")
    s.docker("network create -d rec --subnet 10.70.0.0/24 -o colour=red one")
    s.docker("network inspect -f '{{.Driver}} {{.Scope}} {{.Options}}' one", output=True)
    s.docker(f"run -d --name web --network one --mac-address 02:00:00:00:00:01 -p 8080:80 {IDLE}")
    s.docker(f"exec web {SHOW_NETWORK}", output=True)
    s.docker("network create -d rec --subnet 10.71.0.0/24 --internal two")
    s.docker("network connect --ip 10.71.0.9 --driver-opt size=1 two web")
    s.docker(f"exec web {SHOW_NETWORK}", output=True)
    s.docker("network disconnect two web")
    # The name sorts first, so this network takes the default route.
    s.docker("network create -d rec --subnet 10.73.0.0/24 first")
    s.docker("network connect first web")
    s.docker(f"exec web {SHOW_NETWORK}", output=True)
    s.docker("network disconnect first web")
    s.docker("network rm one")
    s.docker("stop web")
    # The plugin assigns the address and no gateway, so the container also gets the gateway bridge.
    s.docker("network create -d rec --ipam-driver null bare")
    s.docker("network inspect -f '{{json .IPAM}}' bare", output=True)
    s.docker(f"create --name bare --network none busybox {SHOW_NETWORK}")
    s.docker("network disconnect none bare")
    options = {"address": "10.74.0.5/24", "join": '{"Gateway": "", "StaticRoutes": null}'}
    s.request("POST", "/networks/bare/connect", {"Container": "bare", "EndpointConfig": {"DriverOpts": options}})
    s.docker("start -a bare", output=True, until=s.called("link"))
    s.docker("create --name other --network name=one,driver-opt=refuse-join=1 busybox true")
    s.docker("start other")
    s.docker("network create -d rec --subnet 10.72.0.0/24 -o refuse-network=1 three")
    s.docker("network rm one two")


def network_managed(s: Session) -> None:
    s.create_managed("NetworkDriver,IpamDriver")
    s.docker("plugin enable rec")
    s.docker("network create -d rec:latest --ipam-driver rec:latest one")
    s.docker(f"run -d --name web --network one {IDLE}")
    s.docker(f"exec web {SHOW_NETWORK}", output=True)
    s.docker("plugin disable rec")
    s.docker("rm -f web")
    s.docker("network rm one")
    s.docker("plugin disable rec")


def ipam(s: Session) -> None:
    s.start_plain("IpamDriver")
    s.docker("network create --ipam-driver rec --ipam-opt zone=a one")
    s.docker("network inspect -f '{{json .IPAM}}' one", output=True)
    s.docker(f"run -d --name web --network one {IDLE}")
    s.docker(f"exec web {SHOW_NETWORK}", output=True)
    pool = "--subnet 10.78.0.0/16 --ip-range 10.78.1.0/24 --gateway 10.78.0.1 --aux-address host=10.78.1.2"
    s.docker(f"network create --ipam-driver rec {pool} two")
    s.docker("network connect --ip 10.78.1.9 two web")
    s.docker("create --name other --network two --ip 10.78.1.9 busybox true")
    s.docker("start other")
    s.docker("network disconnect two web")
    s.docker("stop web")
    s.docker("network create --ipam-driver rec --ipam-opt refuse=1 three")
    s.docker("network rm one two")


def secret(s: Session) -> None:
    s.start_plain("secretprovider")
    init_swarm(s)
    create = "service create -d --no-resolve-image --restart-condition none --network host"
    show = "busybox sh -c 'cat /run/secrets/*; echo; exec sleep 1000'"
    s.docker("secret create -d rec -l a=1 shared")
    s.docker("secret inspect -f '{{json .Spec}}' shared", output=True)
    options = "--name one -l b=2 --hostname host --secret shared"
    s.docker(f"{create} {options} {show}", until=s.prints("service logs one", "value of shared"))
    s.docker("service scale -d one=2", until=s.prints("service logs one", "value of shared", 2))
    s.docker("secret create -d rec -l per-task=1 own")
    s.docker(f"{create} --name two --secret own {show}", until=s.prints("service logs two", "value of own"))
    s.docker("service scale -d two=2", until=s.prints("service logs two", "value of own", 2))
    s.docker("secret create -d rec -l refuse=1 refused")
    failed = s.prints("service ps --no-trunc --format '{{.Error}}' three", "secret")
    s.docker(f"{create} --name three --secret refused {show}", until=failed)


def authorization(s: Session) -> None:
    s.start_plain("authz")
    (s.engine.folder / "daemon.json").write_text('{"authorization-plugins": ["rec"]}')
    s.engine.signal_daemon(signal.SIGHUP)
    wait_until("the reload", lambda: s.engine.request("GET", "/volumes/refuse-request").status == 403)
    s.skip_calls()
    s.request("GET", "/_ping")
    s.request("POST", "/volumes/create", {"Name": "data", "Labels": {"a": "1"}})
    s.request("GET", "/volumes/missing")
    s.request("GET", "/volumes/refuse-request")
    s.request("GET", "/volumes?refuse-response=1")
    s.request("POST", "/images/load?refuse-request=1", b"not JSON, so the plugin gets no body")
    s.request("DELETE", "/volumes/data")


def metrics(s: Session) -> None:
    s.create_managed("MetricsCollector")
    s.docker("plugin enable rec", until=s.called("metrics"))
    s.docker("plugin disable rec")
    s.docker("plugin enable rec", until=s.called("metrics"))
    s.docker("plugin rm -f rec")


# With the daemon's arguments.
SCENARIOS: dict[str, tuple[Callable[[Session], None], list[str]]] = {
    "log": (log, ["--log-driver", "rec"]),
    "log-managed": (log_managed, []),
    "network": (network, []),
    "network-managed": (network_managed, []),
    "ipam": (ipam, []),
    "secret": (secret, []),
    "authorization": (authorization, []),
    "metrics": (metrics, []),
}
