"""Three managers run services while each of them is rebooted in turn. The steps are functions of guest/cluster.sh."""

import os
import socket
from contextlib import ExitStack

from machine import Files, Machine

# Three emulated CPUs on a small machine are too slow for the timeouts between nodes. Slower clocks make them seem faster.
SLOWDOWN = int(os.environ.get("SHOAL_SLOWDOWN", "8"))


def start(files: Files, stack: ExitStack) -> list[Machine]:
    """The first qemu has an Ethernet hub, which outlives its guest's reboot. The others are wired to it by socket pairs."""
    wires = [[stack.enter_context(end) for end in socket.socketpair()] for _ in range(2)]
    hub = ["-netdev", "hubport,id=lan,hubid=0"]
    for index, (end, _) in enumerate(wires):
        hub += ["-netdev", f"socket,id=wire{index},fd={end.fileno()}"]
        hub += ["-netdev", f"hubport,id=port{index},hubid=0,netdev=wire{index}"]
    backends = [(hub, [end for end, _ in wires])]
    backends += [(["-netdev", f"socket,id=lan,fd={end.fileno()}"], [end]) for _, end in wires]
    nodes = []
    for number, (backend, links) in enumerate(backends, 1):
        card = ["-device", f"virtio-net-pci,netdev=lan,mac=52:54:00:00:00:0{number},romfile="]
        address = f"hosts.address=192.0.2.{number}/24"
        nodes.append(Machine(files, f"node{number}", address, backend + card, links, SLOWDOWN))
        stack.callback(nodes[-1].close)
    for node in nodes:
        node.await_boot()
    return nodes


def run(files: Files) -> bool:
    passed = True

    def step(node: Machine, command: str, echo: bool = True) -> list[str]:
        nonlocal passed
        result = node.run(f". /opt/hosts/cluster.sh; {command}", echo=echo)
        passed &= result.passed
        return result.lines

    with ExitStack() as stack:
        nodes = start(files, stack)
        step(nodes[0], "init_cluster")
        token = "".join(step(nodes[0], "shoal swarm join-token -q manager", echo=False))
        for node in nodes[1:]:
            step(node, f"join_cluster {token}")
        step(nodes[0], "create_services")
        for node, witness in zip(nodes, nodes[1:] + nodes[:1]):
            if not passed:
                break
            step(witness, f"before_reboot_of {node.name}")
            step(node, "before_reboot")
            took = node.reboot()
            step(node, f"after_reboot {took}")
            step(witness, f"after_reboot_of {node.name}")
        if not passed:
            for node in nodes:
                node.save_journal(node.name)
    return passed
