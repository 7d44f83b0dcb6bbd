"""A CRI client that is generated from Kubernetes' definition, so that it also checks the daemon's field numbers."""

from __future__ import annotations

import os
import sys
from importlib import import_module
from pathlib import Path
from typing import Any

from engines import CACHE

TOOLS = CACHE / "tools/cri"
TIMEOUT = 120
# kubelet's limit.
MESSAGE_MAX = 16 << 20

os.environ.update(GRPC_ENABLE_FORK_SUPPORT="0", GRPC_VERBOSITY="NONE")
sys.path.append(str(TOOLS))
try:
    grpc, api, json_format = map(import_module, ("grpc", "api_pb2", "google.protobuf.json_format"))
except ImportError as error:
    sys.exit(f"{error}: run tests/differential/cri/prepare, and use the Python in SHOAL_TEST_PYTHON")

METHODS = {method.name: method for service in api.DESCRIPTOR.services_by_name.values() for method in service.methods}


class Status(Exception):
    """A call's error."""

    def __init__(self, method: str, error: Any) -> None:
        self.code: str = error.code().name
        super().__init__(f"{method}: {self.code}: {error.details()}")


class Client:
    def __init__(self, path: Path) -> None:
        options = {
            "grpc.default_authority": "localhost",
            "grpc.max_receive_message_length": MESSAGE_MAX,
            "grpc.initial_reconnect_backoff_ms": 100,
            "grpc.max_reconnect_backoff_ms": 100,
        }
        self.channel = grpc.insecure_channel(f"unix://{path}", list(options.items()))
        self.stubs: dict[str, Any] = {}

    def begin(self, name: str, /, deadline: float = TIMEOUT, **fields: Any) -> Any:
        """Returns the call's future, or its stream of responses. Nested messages are dicts."""
        stub, request = self._prepare(name, fields)
        return (stub if METHODS[name].server_streaming else stub.future)(request, timeout=deadline, wait_for_ready=True)

    def __call__(self, name: str, /, deadline: float = TIMEOUT, **fields: Any) -> Any:
        stub, request = self._prepare(name, fields)
        try:
            response = stub(request, timeout=deadline, wait_for_ready=True)
            return list(response) if METHODS[name].server_streaming else response
        except grpc.RpcError as error:
            raise Status(name, error) from None

    def _prepare(self, name: str, fields: dict[str, Any]) -> tuple[Any, bytes]:
        method = METHODS[name]
        if name not in self.stubs:
            kind = self.channel.unary_stream if method.server_streaming else self.channel.unary_unary
            decode = getattr(api, method.output_type.name).FromString
            self.stubs[name] = kind(f"/{method.containing_service.full_name}/{name}", None, decode)
        return self.stubs[name], getattr(api, method.input_type.name)(**fields).SerializeToString()


def to_dict(message: Any) -> Any:
    """Omits fields that have their default value."""
    return json_format.MessageToDict(message, preserving_proto_field_name=True)
