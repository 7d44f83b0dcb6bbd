"""Relays TLS between a test cluster's manager and its worker, with their own keys, and saves what the worker receives.

Arguments: the directory for the transcripts, then the address and the certificates' directory of the manager and of the worker.
`transcript.rs` runs it on the worker's test host, and redirects the nodes' connections to it.
"""

import asyncio
import contextlib
import itertools
import ssl
import sys
from pathlib import Path

OUT = Path(sys.argv[1])
MANAGER, MANAGER_FILES, WORKER, WORKER_FILES = sys.argv[2:]
NUMBERS = itertools.count()


def context(files: str | None, *, is_server: bool) -> ssl.SSLContext:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname = False
    tls.verify_mode = ssl.CERT_OPTIONAL
    tls.load_verify_locations(f"{MANAGER_FILES}/swarm-root-ca.crt")
    tls.set_alpn_protocols(["h2"])
    if files:
        tls.load_cert_chain(f"{files}/swarm-node.pem")
    return tls


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, suffix: str) -> None:
    with (OUT / f"{next(NUMBERS)}.{suffix}").open("wb", buffering=0) as file, contextlib.suppress(OSError):
        while data := await reader.read(1 << 16):
            file.write(data)
            writer.write(data)
            await writer.drain()
    writer.close()


async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    to_manager = writer.get_extra_info("sockname")[1] == 12001
    caller, callee = (WORKER_FILES, MANAGER_FILES) if to_manager else (MANAGER_FILES, WORKER_FILES)
    forth, back = ("sent", "received") if to_manager else ("received", "sent")
    with contextlib.closing(writer), contextlib.suppress(OSError):
        await writer.start_tls(context(callee, is_server=True))
        # A node that joins has no certificate yet.
        tls = context(caller if writer.get_extra_info("peercert") else None, is_server=False)
        far_reader, far_writer = await asyncio.open_connection(MANAGER if to_manager else WORKER, 12377, ssl=tls)
        await asyncio.gather(copy(reader, far_writer, forth), copy(far_reader, writer, back))


async def main() -> None:
    servers = [await asyncio.start_server(relay, WORKER, port) for port in (12001, 12002)]
    (OUT / "ready").touch()
    await asyncio.gather(*(server.serve_forever() for server in servers))


asyncio.run(main())
