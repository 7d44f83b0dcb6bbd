"""Removes from a recording what differs from run to run: IDs, times, allocated addresses, host paths and random orders."""

import re

from .sequence import Json, compact

TEXT = [
    (re.compile(pattern), replacement)
    for pattern, replacement in (
        # The fixtures' own times, from 2019 to 2024, stay.
        (r"\b20(2[5-9]|[3-9]\d)-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)", "<time>"),
        (r"(?<=^28\.5\.2)\+dfsg\d+|(?<=platform \(linux/amd64)/v\d", ""),  # Debian's build, and the CPU's level
        (r"to \d+\.00, as there are only \d+ CPUs", "to <CPUs>"),
        (r"Less than a second|\b\d+ seconds?\b|About a minute", "<a moment>"),
        (r"\b(?!02:00:00:00:00:0)([0-9a-f]{2}:){5}[0-9a-f]{2}\b", "<mac>"),
        # Only the subnet is the engine's choice; the address within it stays.
        (r"\b172\.(1[89]|2\d|3[01])\.(?=\d+\.\d)", "<pool>."),
        (r"\bfd[0-9a-f]{2}(:[0-9a-f]{1,4}){2,3}::", "<ula>::"),
        (r"/tmp/shoal-differential-[^/]+", "<engine>"),
        (r"shoal-differential-[^/]+", "<cgroup>"),
        (r"<engine>/data/root/[\w/<>:.-]+/(diff|merged|work)\b", r"<layer>/\1"),
        (r"<layer>/diff(:<layer>/diff)+", "<layer>/diff"),
        (r"/run/[\w/]+/netns/[\w<>:]+|/proc/\d+/ns/net", "<netns>"),
    )
]
ID = re.compile(r"(?<![0-9a-f])([0-9a-f]{64}|[0-9a-f]{12})(?![0-9a-f])")
# The larger values of these are times, process IDs, ports from the ephemeral range, or depend on the machine's busybox.
NUMBERS_FROM = {"Pid": 1, "PublicPort": 32768, "Created": 1_735_689_600, "time": 1, "timeNano": 1}
NUMBERS_FROM |= dict.fromkeys(("Size", "VirtualSize", "SharedSize", "SizeRootFs", "SpaceReclaimed"), 100_000)
UNORDERED = {"Mounts", "Ports", "Volumes", "ExecIDs", "RepoTags", "Tags", "Links"}
UNORDERED |= {"ContainersDeleted", "NetworksDeleted", "VolumesDeleted", "ImagesDeleted"}
UNORDERED_BODIES = {"/networks", "/images/json", "/images/get", "/images/load", "/containers/{}/changes", "/events"}
UNORDERED_NAMES = re.compile(r"(?<=multiple network endpoints: ).*|(?<=volume is in use - \[)[^\]]*")
IDENTITY = ("Action", "Destination", "Id", "Name", "Path")


def normalise(response: Json, route: str, names: dict[str, str]) -> Json:
    known = {value: f"<{name}>" for name, value in names.items()}
    known |= {value[:12]: f"<{name}:12>" for name, value in names.items()}

    def text(value: str) -> str:
        if len(value) < 8:
            return value
        value = ID.sub(lambda found: known.get(found[0], "<id>" if len(found[0]) == 64 else "<id:12>"), value)
        for pattern, replacement in TEXT:
            value = pattern.sub(replacement, value)
        if found := UNORDERED_NAMES.search(value):
            value = value.replace(found[0], ", ".join(sorted(found[0].split(", "))))
        return value

    def walk(value: Json, key: str) -> Json:
        if isinstance(value, dict):
            if key == "stat" and value["mode"] >> 31:
                value = value | {"size": "<of a directory>"}
            return {text(name): walk(inner, name) for name, inner in value.items()}
        if isinstance(value, list):
            items = [walk(item, "") for item in value]
            return sorted(items, key=order) if key in UNORDERED or (key == "body" and route in UNORDERED_BODIES) else items
        if isinstance(value, str):
            return "<number>" if key == "execDuration" or (key == "HostPort" and len(value) == 5) else text(value)
        return "<number>" if key in NUMBERS_FROM and isinstance(value, int) and value >= NUMBERS_FROM[key] else value

    result = walk(response, "")
    if route == "/events" and result["status"] == 200:
        events, result["body"] = result["body"], {}
        for event in events:
            result["body"].setdefault(f"{event['Action']} {event['Actor']['ID']}".strip(), []).append(event)
    return result


def order(item: Json) -> list[str]:
    if not isinstance(item, dict):
        return [compact(item)]
    return [*(str(item.get(key, "")) for key in IDENTITY), compact(dict(sorted(item.items())))]
