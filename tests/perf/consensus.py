#!/usr/bin/env python3
"""Durable writes and linearizable reads on three members of etcd and on three managers of Shoal, in turns.

A write creates a service without tasks, or puts the same specification under a new key. Both get JSON over HTTP from one client.
"""
import argparse
import base64
import json
import os
import time
from collections.abc import Callable
from dataclasses import dataclass
from statistics import median

from labapi import STATE, Peer, Results, images, node_peer, now, own_shares
from labcluster import Cluster, node, wait
from load import request, timed_requests

SAMPLES = 9
REQUESTS = 200
IDLE_SECONDS = 10

Spec = dict[str, object]


@dataclass(frozen=True)
class Store:
    name: str
    members: dict[str, Peer]
    write: Callable[[Spec], bytes]
    read: Callable[[str], bytes]
    write_status: int


def start_shoal(cluster: Cluster) -> Store:
    cluster.up()
    cluster.form()
    # etcd has nothing like a worker.
    cluster.p[cluster.names[3]].api("POST", "/swarm/leave")
    leader = cluster.p[cluster.leader()]
    follower = next(peer for peer in cluster.mgrs() if peer is not leader)
    return Store(
        "shoal",
        {"leader": leader, "follower": follower},
        lambda spec: request("POST /services/create", spec),
        lambda name: request(f"GET /services/{name}"),
        write_status=201,
    )


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def etcd_role(member: Peer) -> str:
    status = member.api("POST", "/v3/maintenance/status", b"{}", conn=member.new())
    return "leader" if status.get("leader") == status["header"]["member_id"] else "follower"


def start_etcd() -> Store:
    addresses = {f"etcd{number}": f"10.99.0.1{number}" for number in (1, 2, 3)}
    urls = ",".join(f"{name}=https://{address}:2380" for name, address in addresses.items())
    for name, address in addresses.items():
        node("up", name, f"{address}/24")
        node("start", name, LAUNCH="etcd", ETCD_INITIAL_CLUSTER=urls)
    members = [node_peer(name) for name in addresses]
    wait(lambda: "leader" in list(map(etcd_role, members)), 30)
    return Store(
        "etcd",
        {etcd_role(member): member for member in members},
        lambda spec: request("POST /v3/kv/put", {"key": encoded(str(spec["Name"])), "value": encoded(json.dumps(spec))}),
        lambda name: request("POST /v3/kv/range", {"key": encoded(name)}),
        write_status=200,
    )


def measure_idle(stores: list[Store], results: Results) -> None:
    before = [(store, role, peer, peer.cpu(), now()) for store in stores for role, peer in store.members.items()]
    time.sleep(IDLE_SECONDS)
    for store, role, peer, cpu, start in before:
        results.add(store, f"consensus_idle_{role}_percent", (peer.cpu() - cpu) / (now() - start) * 100)


def measure_load(store: Store, cluster: Cluster, sample: int, results: Results) -> None:
    for clients in (1, 16):
        names = [f"s{sample}-{clients}-{number}" for number in range(REQUESTS)]
        writes = [store.write(cluster.spec(name, 0)) for name in names]
        seconds, _ = timed_requests(store.members["leader"], writes, clients, store.write_status)
        results.add(store, f"consensus_write_{clients}clients_per_s", REQUESTS / seconds)
    for role, peer in store.members.items():
        _, times = timed_requests(peer, [store.read(name) for name in names], 1, 200)
        results.add(store, f"consensus_read_{role}_ms", median(times))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--json", default="consensus.json", help="the file for all samples")
    arguments = parser.parse_args()
    own_shares()
    cluster = Cluster("shoal", "shoald", 0, images(os.environ["LAB_BUSYBOX_ROOTFS"], os.path.join(STATE, "images")))
    try:
        stores = [start_etcd(), start_shoal(cluster)]
        results = Results(stores)
        for _ in range(SAMPLES):
            measure_idle(stores, results)
        for sample in range(SAMPLES):
            for store in stores[::-1] if sample % 2 else stores:
                measure_load(store, cluster, sample, results)
    finally:
        node("down-all")
    results.write(arguments.json)
    print(results.table())


if __name__ == "__main__":
    main()
