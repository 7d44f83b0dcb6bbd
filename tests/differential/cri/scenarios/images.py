"""The image service."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import Any

from ..node import Node
from ..registry import AUTH, DIGESTS, HOST, PASSWORD, USERNAME
from ..transcript import Transcript


def images(node: Node, see: Transcript) -> None:
    def status(reference: str) -> Any:
        response = node.call("ImageStatus", image={"image": reference})
        if response.image.size:
            response.image.size = 1
        return response

    def remove(name: str, reference: str) -> None:
        see.call(name, "RemoveImage", image={"image": reference})

    name, by_digest = f"{HOST}/uid", f"uid@{DIGESTS['uid']}"
    see("status before the pull", status(name))
    see("pull by digest", image := node.pull(by_digest))
    see("status without tags", status(image))
    with ThreadPoolExecutor() as pool:
        see("concurrent pulls", list(pool.map(node.pull, ["uid", "uid:latest", "uid:other"])))
    see("status", status(name))
    references = {"id": image, "hex": image[7:], "prefix": image[7:20], "digest": f"{HOST}/{by_digest}", "invalid": "A B"}
    for kind, reference in {**references, "tag and digest": f"{name}:none@{DIGESTS['uid']}", "empty": ""}.items():
        see.attempt(f"status by {kind}", lambda text: status(text).image.id, reference)
    see("list", [sorted(item.repo_tags) for item in node.call("ListImages").images if item.id == image])
    see("list is filtered", len(node.call("ListImages", filter={"image": {"image": name}}).images) == 1)
    remove("remove by tag", f"{name}:other")
    see("status after the removal", status(image))
    remove("remove again", image)
    see("user name", status(node.pull("username")))
    for kind, reference in {"unknown tag": "uid:none", "unknown repository": "none", "invalid name": "A B"}.items():
        see.attempt(f"pull {kind}", node.pull, reference)

    credentials = {
        "password": {"username": USERNAME, "password": PASSWORD},
        "auth": {"auth": AUTH},
        "nothing": None,
        "wrong password": {"username": USERNAME, "password": "wrong"},
    }
    for kind, auth in credentials.items():
        see.call(f"pull with {kind}", "PullImage", image={"image": f"{HOST}/private"}, auth=auth)

    container = node.start(node.pod(), image=(image := node.pull("uid")))
    remove("remove in use", image)
    see("container of that image", [node.exec(container, "echo runs"), node.status(container).image_id])
    (usage,) = node.call("ImageFsInfo").image_filesystems
    see("file system", [str(usage.timestamp), usage.HasField("inodes_used"), node.host(f"stat -c %F {usage.fs_id.mountpoint}")])


SCENARIOS = [images]
