"""Plays a sequence on one engine and records the responses."""

import base64
import io
import json
import re
import shutil
import struct
import tarfile
import time
from urllib.parse import quote, urlencode

from engines import Engine, Response

from . import fixtures
from .sequence import Call, Json, Sequence, compact

TIMEOUT = 60
UNBOUND = "f" * 64
PREDEFINED_NETWORKS = ("bridge", "host", "none")
CHANGES_STATE = re.compile(r"/containers/\{\}/(start|restart|stop|kill)")


class Player:
    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.host = engine.folder / "host"

    def play(self, sequence: Sequence) -> Json:
        """Returns the bound names and the responses. It ends early where the rest would depend on timing."""
        self.reset()
        salt = now()
        images = fixtures.images(salt)
        names = {name: image_id for name, (image_id, _) in images.items()}
        names |= {"host": str(self.host), "began": now()}
        archives = fixtures.uploads(salt) | {name: tar for name, (_, tar) in images.items()}
        responses: list[Json] = []
        for call in sequence.calls:
            target = quote(expand(call.target, names), safe="/:@")
            if call.route.endswith("/wait") and self.inspect(target).get("State", {}).get("Running"):
                responses.append({"status": 0, "body": "not sent: it would block"})
                continue
            query = {key: compact(value) if isinstance(value, dict) else value for key, value in call.query.items()}
            body = archives.get(call.upload, b"") if call.upload else json.loads(expand(compact(call.body), names))
            encoded = urlencode(json.loads(expand(compact(query), names)), doseq=True)
            path = f"/v{sequence.version}{call.route.format(target)}?{encoded}"
            response = self.engine.request(call.method, path, body, timeout=TIMEOUT)
            responses.append(decode(call, response))
            if call.bind and response.status < 300:
                if call.route == "/images/get":
                    archives[call.bind] = response.body
                elif found := re.search(rb'"(?:Id|Name|status)": ?"(?:sha256:)?([0-9a-f]{64})"', response.body):
                    names[call.bind] = found[1].decode()
            if CHANGES_STATE.fullmatch(call.route) and not self.settle(target):
                break
        del names["began"]
        return {"names": names, "responses": responses}

    def inspect(self, container: str) -> Json:
        return self.engine.request("GET", f"/containers/{container}/json").json()

    def settle(self, target: str) -> bool:
        """Waits for a short command to exit and for an automatic removal. False if the container restarts in a loop."""
        container = self.inspect(target)
        if "State" not in container or container["State"]["Paused"]:
            return True
        host, short = container["HostConfig"], container["Path"] != "sleep"
        if short and host["RestartPolicy"]["Name"] not in ("", "no"):
            return False
        ran = container["State"]["Status"] != "created" or container["State"]["Error"]
        if ran and (short or not container["State"]["Running"]):
            condition = "removed" if host["AutoRemove"] else "not-running"
            self.engine.request("POST", f"/containers/{target}/wait?condition={condition}", timeout=TIMEOUT)
        return True

    def reset(self) -> None:
        """Leaves the engine with the base image and nothing else."""
        engine = self.engine
        deadline = time.monotonic() + TIMEOUT
        while containers := engine.require("GET", "/containers/json?all=1").json():
            for container in containers:
                response = engine.request("DELETE", f"/containers/{container['Id']}?force=1&v=1")
                if time.monotonic() > deadline:
                    raise TimeoutError(f"{engine.name}: could not remove a container: {response.body!r}")
        networks = [
            network for network in engine.require("GET", "/networks").json() if network["Name"] not in PREDEFINED_NETWORKS
        ]
        for network in sorted(networks, key=lambda network: network["ConfigOnly"]):
            engine.require("DELETE", f"/networks/{network['Id']}")
        for volume in engine.require("GET", "/volumes").json()["Volumes"] or []:
            engine.require("DELETE", f"/volumes/{quote(volume['Name'], safe='')}?force=1")
        base, tar = fixtures.base()
        images = engine.require("GET", "/images/json?all=1").json()
        while others := [image for image in images if (image["Id"], image["RepoTags"]) != (f"sha256:{base}", [fixtures.BASE])]:
            for image in others:  # A parent goes in a later round than its child.
                response = engine.request("DELETE", f"/images/{image['Id']}?force=1")
                if time.monotonic() > deadline:
                    raise TimeoutError(f"{engine.name}: could not remove an image: {response.body!r}")
            images = engine.require("GET", "/images/json?all=1").json()
        if not images:
            engine.require("POST", "/images/load", tar)
        shutil.rmtree(self.host, ignore_errors=True)
        self.host.mkdir()
        (self.host / "dir").mkdir()
        (self.host / "file").write_text("host\n")
        for name, mode in (("dir", 0o755), ("file", 0o644)):
            (self.host / name).chmod(mode)


def now() -> str:
    return "{}.{:09}".format(*divmod(time.time_ns(), 10**9))


def expand(text: str, names: dict[str, str]) -> str:
    def value(found: re.Match[str]) -> str:
        return now() if found[1] == "now" else names.get(found[1], UNBOUND)[: 12 if found[2] else None]

    return re.sub(r"\$\{(\w+)(:12)?\}", value, text)


def decode(call: Call, response: Response) -> Json:
    kind = response.headers.get("Content-Type", "")
    result: Json = {"status": response.status, "type": kind}
    if stat := response.headers.get("X-Docker-Container-Path-Stat"):
        result["stat"] = json.loads(base64.b64decode(stat))
    if "tar" in kind and response.body:
        try:
            with tarfile.open(fileobj=io.BytesIO(response.body)) as tar:
                result["body"] = saved_images(tar) if call.route == "/images/get" else files(tar)
        except tarfile.TarError:
            result["body"] = response.body.decode(errors="replace")
    elif "json" in kind:
        values = [json.loads(line) for line in response.body.splitlines() if line.strip()]
        is_stream = call.route in ("/events", "/images/load", "/images/create") and response.status == 200
        result["body"] = values if is_stream or len(values) != 1 else values[0]
    else:
        result["body"] = output(response.body)
    return result


def output(data: bytes) -> Json:
    """Joins the frames of each stream, since their boundaries depend on timing."""
    streams: dict[str, str] = {}
    while len(data) >= 8 and data[0] < 4 and data[1:4] == b"\0\0\0":
        stream, length = struct.unpack_from(">BxxxI", data)
        streams[str(stream)] = streams.get(str(stream), "") + data[8 : 8 + length].decode(errors="replace")
        data = data[8 + length :]
    return streams | ({"raw": data.decode(errors="replace")} if data else {})


def read(tar: tarfile.TarFile, name: str | tarfile.TarInfo) -> bytes:
    file = tar.extractfile(name)
    return file.read() if file else b""


def files(tar: tarfile.TarFile) -> Json:
    def describe(entry: tarfile.TarInfo) -> str:
        content = read(tar, entry).decode(errors="replace") if entry.isfile() else entry.linkname
        return f"{entry.type.decode()} {entry.mode & 0o7777:o} {entry.uid}:{entry.gid} {content}"

    return {entry.name: describe(entry) for entry in tar}


def saved_images(tar: tarfile.TarFile) -> Json:
    return [
        {
            "RepoTags": entry["RepoTags"],
            "Parent": entry.get("Parent"),
            "Layers": len(entry["Layers"]),
            "Id": fixtures.digest(read(tar, entry["Config"])),
        }
        for entry in json.loads(read(tar, "manifest.json")) or []
    ]
