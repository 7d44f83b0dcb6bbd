"""A minimal CRI client: `pod NAME [LEVEL]`, `run POD NAME HOST_PATH` and `rm POD`. It prints the new object's ID."""

import subprocess
import sys


def field(number: int, *parts: str | bytes) -> bytes:
    """A protobuf string or message of less than 16 KiB."""
    value = b"".join(part.encode() if isinstance(part, str) else part for part in parts)
    return bytes([number << 3 | 2, len(value) & 127 | 128, len(value) >> 7]) + value


def call(method: str, request: bytes) -> str:
    curl = "curl -sS --http2-prior-knowledge --unix-socket /run/cri.sock -H content-type:application/grpc --data-binary @-"
    command = [*curl.split(), "-D", "%", f"http://localhost/runtime.v1.RuntimeService/{method}"]
    done = subprocess.run(command, input=len(request).to_bytes(5, "big") + request, capture_output=True, check=False)
    if b"grpc-status: 0" not in done.stderr:
        sys.exit(done.stderr.decode())
    return done.stdout[7:].decode()


HOST_NETWORK = b"\x08\x02"
RELABEL = b"\x20\x01"

match sys.argv[1:]:
    case ["pod", name, *level]:
        security = field(2, field(1, HOST_NETWORK), field(2, field(4, *level)))
        print(call("RunPodSandbox", field(1, field(1, field(1, name)), field(8, security))))
    case ["run", pod, name, path]:
        process = field(2, field(1, "busybox")) + field(3, "sleep") + field(4, "10000")
        mount = field(7, field(1, "/x"), field(2, path), RELABEL)
        container = call("CreateContainer", field(1, pod) + field(2, field(1, field(1, name)), process, mount))
        call("StartContainer", field(1, container))
        print(container)
    case ["rm", pod]:
        call("RemovePodSandbox", field(1, pod))
    case _:
        sys.exit(__doc__)
