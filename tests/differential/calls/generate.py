"""Sequences from seeds. Calls use few names, so that they meet each other's objects, present or not."""

import copy
import random
from collections.abc import Callable
from typing import TypeVar

from . import container_fields as containers
from . import network_fields as networks
from .container_fields import Fields
from .fixtures import BASE
from .sequence import Call, Json, Sequence

T = TypeVar("T")

VERSIONS = ["1.24", "1.32", "1.40", "1.41", "1.41", "1.43", "1.44", "1.44", "1.45", "1.47", "1.48", "1.51", "1.51", "1.51"]
TAGS = {
    "plain": ["calls.test/plain"],
    "rich": ["calls.test/rich:1", "calls.test/rich:2"],
    "untagged": [],
    "arm": ["calls.test/plain:arm"],
    "newer": ["calls.test/plain:latest"],
}
REPOSITORIES = ["calls.test/new", "calls.test/plain", "calls.test:5000/a/b", "calls.test/new:3"]
INVALID_REPOSITORIES = ["", "calls.test/UPPER", "calls.test//x", f"calls.test/new@sha256:{'0' * 64}", "sha256", "0" * 64]
CHANGES = ['CMD ["x"]', "CMD x y", "ENTRYPOINT e", "ENV A=2 N=$A", "LABEL team=c", "EXPOSE 81 82/udp", "USER 5", "VOLUME /w"]
CHANGES += ["WORKDIR w", "STOPSIGNAL 9", "ONBUILD RUN x", "HEALTHCHECK NONE", "RUN x"]
PATHS = [
    "/data",
    "/data/",
    "/data/.",
    "data/file",
    "/data/file/",
    "/data/sub",
    "/link",
    "/link/",
    "/dangling",
    "/missing",
    "/m",
    "/tmp",
]

LABELS: Fields = {"label": ["team", "team=a", "team=b", "tier=", "missing"]}
UNTIL: Fields = {"until": ["1h", "2021-06-01T00:00:00Z", "4000000000", "2100-01-01"]}
PRUNE: Fields = {**LABELS, "label!": ["team", "team=a"], **UNTIL}
DANGLING: Fields = {"dangling": ["true", "false", "1", "0"]}
CONTAINER_FILTERS: Fields = {
    **LABELS,
    "name": ["c1", "^/c2$", "^c", "[12]"],
    "status": ["created", "running", "paused", "exited"],
    "exited": ["0", "3", "137"],
    "health": ["none", "starting"],
    "ancestor": [BASE, "calls.test/plain", "calls.test/rich", "${base:12}"],
    "before": ["c2"],
    "since": ["c1"],
    "volume": ["v1", "/data", "/m"],
    "network": ["bridge", "none", "n1"],
    "publish": ["8080", "8000-8100/udp"],
    "is-task": ["false"],
}
IMAGE_FILTERS: Fields = {
    **LABELS,
    **UNTIL,
    **DANGLING,
    "reference": ["calls.test/plain", "calls.test/*:1", "*/r*", "*", "calls.test/new:latest"],
    "before": ["calls.test/rich:1", "calls.test/plain"],
    "since": [BASE, "calls.test/plain"],
}
NETWORK_FILTERS: Fields = {
    **LABELS,
    **DANGLING,
    "name": ["n1", "^n", "o"],
    "driver": ["bridge", "null", "host"],
    "type": ["custom", "builtin"],
    "scope": ["local", "swarm"],
}
VOLUME_FILTERS: Fields = {**LABELS, **DANGLING, "name": ["v1", "^v", "v[23]"], "driver": ["local", "loc"]}


class Generator:
    """Remembers what its calls tried to create, and mostly picks those objects."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.calls: list[Call] = []
        self.containers: list[tuple[str, str]] = []  # name and binding
        self.networks: list[tuple[str, str]] = []
        self.images = [BASE]
        self.archives: list[str] = []
        self.fields: list[Fields] = []
        self.invalid: list[Fields] = []
        self.starts = False

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def pick(self, values: list[T]) -> T:
        return values[int(self.random.random() * len(values))]

    def fill(self, target: Json, fields: Fields, count: int) -> Json:
        for _ in range(count):
            path = self.pick(list(fields))
            *parents, name = path.split(".")
            inner = target
            for parent in parents:
                inner = inner.setdefault(parent, {})
            inner[name] = copy.deepcopy(self.pick(fields[path]))
        return target

    def some(self, fields: Fields, most: int, target: Json = None) -> Json:
        return self.fill(target or {}, fields, self.pick(list(range(most + 1))))

    def flags(self, *names: str) -> dict[str, Json]:
        return {name: self.pick(["1", "true", "1", "0"]) for name in names if self.chance(0.45)}

    def filters(self, fields: Fields) -> dict[str, Json]:
        if self.chance(0.03):
            return {"filters": {self.pick([*fields, "nope"]): ["nope"]}}
        chosen: dict[str, list[str]] = {}
        for _ in range(self.pick([0, 1, 1, 1, 2, 3])):
            key = self.pick(list(fields))
            # Of several values for these the reference takes one at random.
            kept = [] if key in ("before", "since", "until", "dangling", "all") else chosen.get(key, [])
            chosen[key] = [*kept, self.pick(fields[key])]
        return {"filters": {key: dict.fromkeys(values, True) for key, values in chosen.items()}} if chosen else {}

    def add(self, request: str, target: str = "", query: Json = None, body: Json = None, upload: str = "", bind: str = "") -> str:
        method, route = request.split()
        bind = f"{bind}{len(self.calls)}" if bind else ""
        self.calls.append(Call(method, route, target, query or {}, body, upload, bind))
        return bind

    def refer(self, known: list[tuple[str, str]]) -> str:
        if not known or self.chance(0.03):
            return "missing"
        name, bind = self.pick(known)
        return self.pick([name, name, name, f"${{{bind}}}", f"${{{bind}:12}}"])

    def container(self) -> str:
        return self.refer(self.containers)

    def network(self, by_id: float = 1) -> str:
        if self.chance(0.2):
            return self.pick(["bridge", "bridge", "none", "host"])
        return self.refer(self.networks) if self.chance(by_id) or not self.networks else self.pick(self.networks)[0]

    def network_to_join(self) -> str:
        # Seldom by ID: the reference then lists a stopped container's endpoint under that ID, which ends the comparison.
        return self.network(by_id=0.1)

    def image(self) -> str:
        return self.pick(self.images) if self.chance(0.95) else "calls.test/missing"

    def endpoint(self) -> Json:
        endpoint = self.some(networks.ENDPOINT, 2)
        return self.fill(endpoint, networks.INVALID_ENDPOINT, self.chance(0.1))

    def new_name(self, letter: str, known: list[tuple[str, str]]) -> str:
        return f"{letter}{1 if self.chance(0.05) else len(known) + 1}"

    def create_container(self) -> None:
        body: Json = {"Image": BASE if self.starts else self.pick(self.images)}
        for fields in self.fields:
            self.some(fields, 4 if fields is containers.RUNNABLE else 2, body)
        if self.starts and self.chance(0.25):
            body["Cmd"] = ["sh", "-c", f"echo out; touch /tmp/made; exit {self.pick([0, 3])}"]
        if self.networks and self.chance(0.7):
            first = self.network_to_join()
            body.setdefault("HostConfig", {})["NetworkMode"] = first
            names = self.pick([[], [first], [first], [first, self.network_to_join()], [self.network_to_join()]])
            body["NetworkingConfig"] = {"EndpointsConfig": {name: self.endpoint() for name in names}}
        if self.invalid and self.chance(0.1 if self.starts else 0.2):
            self.fill(body, self.pick(self.invalid), 1)
        name = self.new_name("c", self.containers)
        query = {"name": self.pick([name] * 30 + [f"/{name}", "-c", "c/1"])}
        if not query["name"].endswith(name) or name in dict(self.containers):
            body = {"Image": BASE}  # Which of two faults an engine reports is of no interest.
        if self.chance(0.04):
            query["platform"] = self.pick(["linux", "linux/amd64", "linux/arm64"])
        self.containers.append((name, self.add("POST /containers/create", query=query, body=body, bind="container")))

    def inspect_container(self) -> None:
        self.add("GET /containers/{}/json", self.container(), {"size": "1"} if self.chance(0.05) else {})

    def list_containers(self) -> None:
        query: Json = self.pick([{"all": "1"}] * 4 + [{}, {"limit": "1"}])
        self.add("GET /containers/json", query=query | self.filters(CONTAINER_FILTERS))

    def remove_container(self) -> None:
        if self.chance(0.25):
            self.add("POST /containers/prune", query=self.filters(PRUNE))
        elif self.chance(0.1):
            self.add("DELETE /containers/{}", self.pick(["c2/db", "c2/c1"]), {"link": "1"})
        else:
            self.add("DELETE /containers/{}", self.container(), self.flags("force", "v"))

    def rename(self) -> None:
        name = self.pick(["renamed", "renamed", "/renamed", "c1", "c2", "a b", "r"])
        self.add("POST /containers/{}/rename", self.container(), {"name": name})
        if self.containers and name.endswith("renamed"):
            self.containers.append(("renamed", self.containers[0][1]))

    def update(self) -> None:
        body = self.fill(self.some(containers.RESOURCES, 3), containers.INVALID_RESOURCES, self.chance(0.15))
        self.add("POST /containers/{}/update", self.container(), body=body)

    def start(self) -> None:
        self.add("POST /containers/{}/start", self.container())

    def signal(self) -> None:
        # `sleep` as PID 1 ignores every signal but KILL, so no outcome depends on a race.
        verb, query = self.pick(
            [("stop", {"t": "0"}), ("stop", {"t": "0", "signal": "SIGINT"}), ("kill", {}), ("pause", {}), ("pause", {})]
            + [("kill", {"signal": signal}) for signal in ("9", "WINCH")]
            + [("unpause", {}), ("wait", {}), ("wait", {"condition": "not-running"}), ("resize", {"h": "9", "w": "9"})]
            + ([("restart", {"t": "0"})] if self.starts else [])
        )
        self.add(f"POST /containers/{{}}/{verb}", self.container(), query)

    def execute(self) -> None:
        body = {"Cmd": self.pick(containers.EXEC_COMMANDS), "AttachStdout": True, "AttachStderr": True}
        bind = self.add("POST /containers/{}/exec", self.container(), body=self.some(containers.EXEC, 2, body), bind="exec")
        if self.chance(0.85):
            self.add("POST /exec/{}/start", f"${{{bind}}}", body={"Tty": body.get("Tty", False)})
        self.add("GET /exec/{}/json", f"${{{bind}}}")

    def logs(self) -> None:
        self.add("GET /containers/{}/logs", self.container(), {"stdout": "1", **self.some({"tail": ["0", "1", "all"]}, 1)})

    def files(self) -> None:
        container, query = self.container(), {"path": self.pick(PATHS)}
        if self.chance(0.5):
            upload = self.pick(["file", "file", "tree", "file-over-directory", "directory-over-file", "no-entries", "garbage"])
            query |= self.flags("noOverwriteDirNonDir", "copyUIDGID")
            self.add("PUT /containers/{}/archive", container, query, upload=upload)
        if self.chance(0.25):
            self.add("GET /containers/{}/changes", container)
        else:
            self.add(self.pick(["GET", "GET", "HEAD"]) + " /containers/{}/archive", container, {"path": query["path"]})

    def image_name(self) -> dict[str, Json]:
        repository = self.pick(INVALID_REPOSITORIES if self.chance(0.08) else REPOSITORIES)
        tag = self.pick(["", "", "1", "1", "latest", "V_1.x"] * 4 + ["-x"])
        if repository in REPOSITORIES and tag != "-x":
            self.images.append(f"{repository.removesuffix(':3')}:{tag}" if tag else repository)
        return {"repo": repository, **({"tag": tag} if tag else {})}

    def new_image(self) -> dict[str, Json]:
        query = self.image_name() if self.chance(0.7) else {}
        return query | ({"changes": [self.pick(CHANGES) for _ in range(self.pick([1, 2]))]} if self.chance(0.4) else {})

    def commit(self) -> None:
        query = {"container": self.container(), **self.new_image()}
        self.some({"author": ["me"], "comment": ["why"], "pause": ["0", "1"]}, 2, query)
        fields: Fields = {"Cmd": [["x"]], "Env": [["A=commit"]], "Labels": [{"team": "c"}], "Entrypoint": [["e"]], "User": ["9"]}
        bind = self.add("POST /commit", query=query, body=self.some(fields, 2) if self.chance(0.5) else None, bind="image")
        self.images.append(f"${{{bind}}}")
        self.add("GET /images/{}/json", self.images[-1])

    def import_image(self) -> None:
        query = self.some({"message": ["why"], "platform": ["linux/arm64", "linux"]}, 1, {"fromSrc": "-", **self.new_image()})
        bind = self.add("POST /images/create", query=query, upload=self.pick(["rootfs"] * 6 + ["file", "garbage"]), bind="image")
        self.images.append(f"${{{bind}}}")

    def load(self, name: str = "") -> None:
        name = name or self.pick([*TAGS, *TAGS, *self.archives * 8, "garbage", "rootfs"])
        self.add("POST /images/load", query={"quiet": "1"}, upload=name)
        if name in TAGS:
            self.images += [*TAGS[name], self.pick([f"${{{name}}}", f"${{{name}:12}}", f"sha256:${{{name}}}"])]

    def save(self) -> None:
        names = [self.pick([self.image(), self.image(), "calls.test/rich"]) for _ in range(self.pick([1, 1, 2]))]
        self.archives.append(self.add("GET /images/get", query={"names": names}, bind="archive"))

    def tag(self) -> None:
        self.add("POST /images/{}/tag", self.image(), self.image_name())

    def remove_image(self) -> None:
        if self.chance(0.25):
            self.add("POST /images/prune", query=self.filters(PRUNE | DANGLING))
        else:
            self.add("DELETE /images/{}", self.image(), self.flags("force", "noprune"))

    def inspect_image(self) -> None:
        self.add(self.pick(["GET /images/{}/json", "GET /images/{}/history"]), self.image())

    def list_images(self) -> None:
        self.add("GET /images/json", query=self.flags("all", "digests", "shared-size") | self.filters(IMAGE_FILTERS))

    def create_network(self) -> None:
        name = self.new_name("n", self.networks)
        body = self.some(networks.NETWORK, 3, {"Name": name})
        if self.chance(0.4):
            self.fill(body, {"IPAM.Config": networks.NETWORK["IPAM.Config"]}, 1)
        self.fill(body, networks.UNUSUAL_NETWORK, self.chance(0.05 if self.starts else 0.3))
        self.networks.append((name, self.add("POST /networks/create", body=body, bind="network")))

    def connect(self) -> None:
        body = {"Container": self.container(), **({"EndpointConfig": self.endpoint()} if self.chance(0.6) else {})}
        self.add("POST /networks/{}/connect", self.network_to_join(), body=body)

    def disconnect(self) -> None:
        self.add(
            "POST /networks/{}/disconnect",
            self.network_to_join(),
            body={"Container": self.container(), "Force": self.chance(0.3)},
        )

    def show_networks(self) -> None:
        if self.chance(0.5):
            self.add("GET /networks", query=self.filters(NETWORK_FILTERS))
        else:
            self.add("GET /networks/{}", self.network(), self.some({"verbose": ["true"], "scope": ["local", "swarm"]}, 1))

    def remove_network(self) -> None:
        if self.chance(0.3):
            self.add("POST /networks/prune", query=self.filters(PRUNE))
        else:
            self.add("DELETE /networks/{}", self.network())

    def create_volume(self) -> None:
        body = self.some(networks.VOLUME, 2, {"Name": self.pick(["v1", "v1", "v2", "v2", ""])})
        self.add("POST /volumes/create", body=self.fill(body, networks.INVALID_VOLUME, self.chance(0.15)), bind="volume")

    def show_volumes(self) -> None:
        if self.chance(0.5):
            self.add("GET /volumes", query=self.filters(VOLUME_FILTERS))
        else:
            self.add("GET /volumes/{}", self.pick(["v1", "v2"]))

    def remove_volume(self) -> None:
        if self.chance(0.4):
            self.add(
                "POST /volumes/prune", query=self.filters({**LABELS, "label!": PRUNE["label!"], "all": ["true", "1", "false"]})
            )
        else:
            self.add("DELETE /volumes/{}", self.pick(["v1", "v2"]), self.flags("force"))

    def steps(self, count: int, *choices: Callable[[], None]) -> None:
        for _ in range(count):
            self.pick(list(choices))()

    def inspect_containers(self) -> None:
        for bind in dict.fromkeys(bind for _, bind in self.containers):
            self.add("GET /containers/{}/json", f"${{{bind}}}")

    def about_containers(self) -> None:
        self.fields = [containers.RUNNABLE, containers.STORED, containers.NETWORKING]
        self.invalid = [containers.INVALID, containers.INVALID, containers.INVALID_NETWORKING]
        if self.chance(0.3):
            self.load(self.pick(["rich", "rich", "newer", "arm"]))
        self.steps(self.pick([1, 2, 2]), self.create_container)
        changes = (self.rename, self.update, self.update, self.signal, self.remove_container, self.files, self.execute)
        self.steps(6, *changes, self.inspect_container, self.list_containers, self.list_containers, self.logs)
        self.inspect_containers()

    def about_volumes(self) -> None:
        self.fields, self.invalid = [containers.MOUNTS, containers.MOUNTS], [containers.INVALID_MOUNTS]
        if self.chance(0.2):
            self.load("rich")
        self.steps(2, self.create_volume, self.create_container)
        self.create_container()
        changes = (self.create_volume, self.remove_volume, self.remove_container, self.files)
        self.steps(6, *changes, self.show_volumes, self.inspect_container, self.list_containers)
        self.inspect_containers()
        self.add("GET /volumes")

    def about_images(self) -> None:
        self.images.remove(BASE)  # It is too large to save and load cheaply.
        self.load(self.pick(list(TAGS)))
        self.steps(1, self.load, self.import_image, self.tag)
        if self.chance(0.5):
            self.fields = [{key: containers.RUNNABLE[key] for key in ("Env", "Labels", "User", "WorkingDir", "Healthcheck")}]
            self.create_container()
            self.steps(self.pick([0, 1, 2]), self.commit, self.commit, self.files)
            self.steps(1, self.remove_container, self.list_containers)
        changes = (self.tag, self.tag, self.remove_image, self.remove_image, self.remove_image, self.save, self.load)
        self.steps(7, *changes, self.inspect_image, self.inspect_image, self.list_images, self.list_images)
        self.add("GET /images/json", query={"all": "1"})

    def about_networks(self) -> None:
        self.steps(self.pick([1, 1, 2]), self.create_network)
        self.steps(self.pick([1, 1, 2]), self.create_container)
        changes = (self.connect, self.connect, self.connect, self.disconnect, self.disconnect, self.remove_network)
        self.steps(7, *changes, self.show_networks, self.show_networks, self.list_containers, self.inspect_container)
        self.inspect_containers()
        self.add("GET /networks")

    def about_running_containers(self) -> None:
        self.starts, self.invalid = True, [containers.UNSTARTABLE]
        subject = self.pick(["process", "mounts", "ports", "networks"])
        self.fields = [{"process": containers.RUNNABLE, "mounts": containers.MOUNTS}.get(subject, containers.NETWORKING)] * 2
        more = [self.update, self.commit, self.logs] if subject == "process" else [self.files, self.remove_volume]
        if subject == "networks":
            self.fields = []
            self.create_network()
        if subject in ("ports", "networks"):
            more = [self.connect, self.disconnect, self.show_networks, self.remove_network, self.rename] * 2
        for _ in range(self.pick([1, 1, 1, 2])):
            self.create_container()
            self.add("POST /containers/{}/start", self.containers[-1][0])
        self.steps(self.pick([0, 1]), self.execute)
        self.steps(7, *more, self.signal, self.signal, self.signal, self.inspect_container, self.list_containers)
        self.steps(1, self.start, self.remove_container, self.remove_container, self.execute, self.list_containers)
        self.inspect_containers()


def generate(seed: int) -> Sequence:
    generator = Generator(seed)
    version = generator.pick(VERSIONS)
    # Starts and networks cost the reference the most.
    subjects = [generator.about_containers] * 6 + [generator.about_images] * 5 + [generator.about_volumes] * 4
    generator.pick(subjects + [generator.about_networks] * 3 + [generator.about_running_containers] * 2)()
    if generator.chance(0.2):
        filters = {"type": {generator.pick(["container", "container", "image", "network", "volume"]): True}}
        generator.add("GET /events", query={"since": "${began}", "until": "${now}", "filters": filters})
    return Sequence(version, tuple(generator.calls))
