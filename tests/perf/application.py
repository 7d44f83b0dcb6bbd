"""The Compose project that deploy.py deploys. It is generated once, and is always the same."""
import os
import random
import string
from collections.abc import Iterator
from pathlib import Path

DOCKERFILE = 'FROM labbench\nCOPY app /app\nCMD ["sh", "-c", "httpd -h / && exec /netbench hold"]\n'
COMPOSE = "name: app\nservices:\n  web:\n    build: .\n    deploy:\n      replicas: {replicas}\n"
BINARY_SHARE = 0.3


def text_blocks(source: random.Random) -> Iterator[bytes]:
    """Text that compresses like source code. Each block has its own alphabet, so a long window finds no repeats."""
    letters = string.ascii_letters.encode()
    words = [bytes(source.choices(letters[:26], k=source.randint(2, 14))) + source.choice([b" ", b".", b"(", b");\n    "]) for _ in range(3000)]
    text = b"".join(source.choices(words, [rank**-1.2 for rank in range(1, len(words) + 1)], k=100_000))
    while True:
        yield text.translate(bytes.maketrans(letters, bytes(source.sample(letters, len(letters)))))


def contents(megabytes: int, files: int) -> Iterator[bytes]:
    """Sizes are log-normal: most files are small, and a few large ones have much of the data."""
    source = random.Random(1)
    weights = [source.lognormvariate(0, 1.7) for _ in range(files)]
    scale = megabytes * 1e6 / sum(weights)
    blocks, text = text_blocks(source), bytearray()
    for weight in weights:
        size = round(weight * scale)
        if source.random() < BINARY_SHARE:
            yield source.randbytes(size)
            continue
        while len(text) < size:
            text += next(blocks)
        yield bytes(text[:size])
        del text[:size]


def file_name(number: int) -> str:
    return f"app/package{number // 100:03}/module{number // 10 % 10}/file{number}"


class Application:
    def __init__(self, cache: Path, megabytes: int, files: int, replicas: int) -> None:
        self.replicas = replicas
        self.folder = cache / f"application-{megabytes}MB-{files}"
        # It lies in the middle of the layer, so an edit moves the second half.
        self.edited = file_name(files // 2)
        dockerfile = self.folder / "Dockerfile"
        if not dockerfile.exists():
            for number, content in enumerate(contents(megabytes, files)):
                path = self.folder / file_name(number)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(content)
        # Written last, because it marks the folder as complete.
        dockerfile.write_text(DOCKERFILE)
        (self.folder / "compose.yaml").write_text(COMPOSE.format(replicas=replicas))
        self.text = ""

    def edit(self) -> None:
        """Adds 1 kB to one file. The first call replaces the edits of an earlier sample."""
        self.text += os.urandom(500).hex()
        (self.folder / self.edited).write_text(self.text)

    def read(self) -> None:
        """Fills the page cache, so that the first engine does not do it for the second."""
        for path in self.folder.rglob("file*"):
            path.read_bytes()
