"""A cluster of lab nodes (./node), for the phases of swarm.py."""
import copy, http.client, json, os, random, subprocess, time, urllib.parse
from collections.abc import Callable
from labapi import HERE, STATE, ApiError, Conn, Peer, Registry, now, sh

NODE = os.path.join(HERE, "node")
SAMPLES = int(os.environ.get("SAMPLES", 5))
# For slow measurements whose spread is small beside the difference between the engines.
FEW_SAMPLES = min(3, SAMPLES)


def node(*a, check=True, **env):
    return sh([NODE, *a], check=check, env=dict(os.environ, **env)).strip()


def wait(cond, limit=120, step=0.02):
    t0 = now()
    pause = random.uniform(0, step)  # with a fixed phase, a median jumps by a whole step
    while now() - t0 < limit:
        try:
            if cond(): return (now() - t0) * 1e3
        except (OSError, http.client.HTTPException, ApiError):
            pass
        time.sleep(pause)
        pause = step
    raise RuntimeError("timeout: " + getattr(cond, "__name__", "cond"))


class Cluster:
    def __init__(self, name, launch, idx, img):
        self.name, self.launch, self.img = name, launch, img
        self.names = [f"{name}{i}" for i in (1, 2, 3)] + [f"{name}w"]
        self.addr = {n: f"10.99.0.{20 * idx + 20 + i}" for i, n in enumerate(self.names)}
        self.p = {}

    def is_shoal(self) -> bool: return not self.launch.startswith("dockerd")

    def first(self, count: int) -> "Cluster":
        """A smaller cluster, which is not up yet."""
        smaller = copy.copy(self)
        smaller.names, smaller.p = self.names[:count], {}
        return smaller

    def up(self, **env):
        for n in self.names:
            node("down", n, check=False)
            node("up", n, self.addr[n] + "/24", **env)
            self.boot(n)
        for n in self.names:
            for k in ("busybox", "bench"): self.p[n].docker("load", "-i", self.img[k])
        self.image = self.p[self.names[0]].api("GET", "/images/labbench/json")["Id"]  # by id: no pull is tried

    def down(self) -> None:
        for n in self.names: node("down", n, check=False)
        self.p = {}

    def form(self, add: Callable[[str, float], None] = lambda *_: None) -> None:
        a = self.mgrs()[0]
        m0 = a.mem()[0]["own"]
        body = lambda n: {"ListenAddr": self.addr[n] + ":2377", "AdvertiseAddr": self.addr[n], "RemoteAddrs": [self.addr[self.names[0]] + ":2377"]}
        add("swarm_init_ms", ms(a.api, "POST", "/swarm/init", body(self.names[0])))
        tok = a.api("GET", "/swarm")["JoinTokens"]
        for n in self.names[1:3]: add("swarm_join_manager_ms", ms(self.p[n].api, "POST", "/swarm/join", {**body(n), "JoinToken": tok["Manager"]}))
        for n in self.names[3:]: add("swarm_join_worker_ms", ms(self.p[n].api, "POST", "/swarm/join", {**body(n), "JoinToken": tok["Worker"]}))
        add("swarm_4nodes_ready_after_ms", wait(lambda: len([x for x in a.api("GET", "/nodes") if x["Status"]["State"] == "ready"]) == len(self.names), step=0.001))
        add("mem_before_swarm_own_MiB", m0)

    def boot(self, n):
        subprocess.run([NODE, "start", n], env=dict(os.environ, LAUNCH=self.launch), stdout=subprocess.DEVNULL, check=True)
        sock = node("sock", n)
        wait(lambda: os.path.exists(sock) and self._ping(sock))
        self.p[n] = Peer(f"{n}={sock},pid={node('pid', n)}")

    @staticmethod
    def _ping(sock):
        c = Conn(sock, 5); c.request("GET", "/_ping"); return c.getresponse().status == 200

    def mgrs(self): return [self.p[n] for n in self.names[:3]]

    def leader(self, asked=None):
        for x in (asked or self.mgrs()[0]).api("GET", "/nodes"):
            if x.get("ManagerStatus", {}).get("Leader"): return x["Description"]["Hostname"]

    def spec(self, name, n, **kw):
        s = {"Name": name, "Mode": {"Replicated": {"Replicas": n}},
             "TaskTemplate": {"ContainerSpec": {"Image": self.image, "Command": ["/netbench", "hold"]}, "RestartPolicy": {"Condition": "any", "Delay": 0}},
             "UpdateConfig": {"Parallelism": 2, "Delay": 0, "Order": "stop-first"}}
        cs = kw.pop("container", None)
        if cs: s["TaskTemplate"]["ContainerSpec"].update(cs)
        for k in ("Placement", "Networks"):
            if k in kw: s["TaskTemplate"][k] = kw.pop(k)
        s.update(kw)
        return s

    def create(self, name, n, p=None, **kw): return (p or self.mgrs()[0]).api("POST", "/services/create", self.spec(name, n, **kw))["ID"]

    def update(self, name, change, p=None):
        p = p or self.mgrs()[0]
        s = p.api("GET", f"/services/{name}")
        change(s["Spec"])
        p.api("POST", f"/services/{name}/update?version={s['Version']['Index']}", s["Spec"])

    def tasks(self, name, p=None, **f):
        q = urllib.parse.quote(json.dumps({"service": [name], **f}))
        return (p or self.mgrs()[0]).api("GET", f"/tasks?filters={q}") or []

    def running(self, name, p=None, skip=()):
        return [t for t in self.tasks(name, p, **{"desired-state": ["running"]}) if t["Status"]["State"] == "running" and t.get("NodeID") not in skip]

    def rm(self, name, gone=True):
        self.mgrs()[0].api("DELETE", f"/services/{name}", ok=(200, 404))
        if gone: wait(lambda: not any(self.containers(n, name) for n in self.names))

    def containers(self, n, name):
        q = urllib.parse.quote(json.dumps({"label": [f"com.docker.swarm.service.name={name}"]}))
        return self.p[n].api("GET", f"/containers/json?all=1&filters={q}")

    def node_id(self, host): return next(x["ID"] for x in self.mgrs()[0].api("GET", "/nodes") if x["Description"]["Hostname"] == host)

    def set_node(self, host, change, p=None):
        p = p or self.mgrs()[0]
        for _ in range(20):
            x = p.api("GET", f"/nodes/{self.node_id(host)}")
            change(x["Spec"])
            try: return p.api("POST", f"/nodes/{x['ID']}/update?version={x['Version']['Index']}", x["Spec"])
            except ApiError: time.sleep(0.05)

    def log_grep(self, n, pat, k=3):
        r = node("exec", n, "sh", "-c", f"grep -ihE '{pat}' /var/lib/peer-lab/{n}/daemon.log | tail -{k}", check=False)
        return r[:900]


def ms(f, *a, **k):
    t = now(); f(*a, **k); return (now() - t) * 1e3


def switch_registry(port: int) -> Registry:
    """A registry on the switch itself, which all nodes reach."""
    program, root = os.environ.get("LAB_REGISTRY", "docker-registry"), os.environ.get("LAB_ROOT", "")
    return Registry([NODE, "sw-exec"], f"10.99.0.254:{port}", program, root, os.path.join(STATE, "registry.log"))
