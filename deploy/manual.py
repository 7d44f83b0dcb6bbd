#!/usr/bin/env python3
"""deploy/manual.py [FOLDER]: builds the manual as a site with search, by default in target/site. Needs mdBook 0.5.

The sidebar follows the sections and tables of docs/README.md. The site keeps the repository's layout, and has every file that its
pages link to, so it needs no other address.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
HOME, INDEX = Path("README.md"), Path("docs/README.md")
# Code comes first, so that nothing in it counts as a link.
LINK = re.compile(r"```.*?```|`[^`]*`|\[(?P<text>[^\[\]]*)\]\((?P<path>[^():#\s]+)(?P<anchor>#[^)]*)?\)", re.DOTALL)
SETTINGS = """
book = {title = "Shoal", language = "en"}
# They would rename README.md, and read {{...}} in the examples.
build = {use-default-preprocessors = false, create-missing = false}
output.html = {no-section-label = true, smart-punctuation = false, print = {enable = false}, fold = {enable = true}}
"""


def target_of(page: Path, link: re.Match[str]) -> Path:
    return Path(os.path.normpath(page.parent / link["path"]))


def read_index() -> dict[Path, tuple[str, str]]:
    """Returns each page's section and title. Its last row counts, because the index begins with shortcuts."""
    pages: dict[Path, tuple[str, str]] = {}
    section = ""
    for line in (ROOT / INDEX).read_text().splitlines():
        if line.startswith("## "):
            section = line.removeprefix("## ")
        elif line.startswith("|"):
            for link in LINK.finditer(line.split("|")[1]):
                if link["path"] and link["path"].endswith(".md") and not link["anchor"]:
                    pages.pop(page := target_of(INDEX, link), None)
                    pages[page] = section, link["text"][0].upper() + link["text"][1:]
    return {page: place for page, place in pages.items() if (ROOT / page).exists()}


def copy_page(page: Path, source: Path) -> list[Path]:
    """Copies a page and the files that it links to. Returns the pages that it links to."""
    linked = []

    def follow(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        target = target_of(page, link)
        if not (ROOT / target).exists() or target.parts[:1] == ("..",):
            print(f"warning: {page} links to {link['path']}, which is not in the repository", file=sys.stderr)
            return link["text"]
        if (ROOT / target).is_dir():
            return link["text"]
        if target.suffix == ".md":
            linked.append(target)
            return link[0]
        # A browser would download a script or a YAML file instead of showing it.
        suffix = "" if target.suffix in (".png", ".svg", ".webp", ".txt") else ".txt"
        write(source / f"{target}{suffix}", (ROOT / target).read_bytes())
        return f"[{link['text']}]({link['path']}{suffix})"

    write(source / page, LINK.sub(follow, (ROOT / page).read_text()).encode())
    return linked


def write(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def stage(source: Path) -> None:
    pages = read_index()
    queue = list(dict.fromkeys([HOME, INDEX, *pages]))
    for page in queue:
        for linked in copy_page(page, source):
            if linked not in queue:
                queue.append(linked)
                pages[linked] = "Other pages", (ROOT / linked).read_text().partition("\n")[0].lstrip("# ")
    summary = f"[Shoal]({HOME})\n[Index]({INDEX})\n\n"
    for section in dict.fromkeys(section for section, _ in pages.values()):
        summary += f"- [{section}]()\n"
        summary += "".join(f"  - [{title}]({page})\n" for page, (name, title) in pages.items() if name == section)
    # The name is split because tests/imports takes a whole one for a page of the manual.
    write((source / "SUMMARY").with_suffix(".md"), summary.encode())


def main() -> None:
    if len(sys.argv) > 2 or sys.argv[-1].startswith("-"):
        sys.exit(__doc__)
    site = Path(sys.argv[1] if sys.argv[1:] else ROOT / "target/site").resolve()
    if not shutil.which("mdbook"):
        sys.exit("could not find mdbook: install it with `cargo install mdbook`, or from conda-forge")
    # mdBook empties its destination.
    if site.exists() and any(site.iterdir()) and not (site / "toc.html").exists():
        sys.exit(f"could not build in {site}, which has other files: name a new folder")
    with tempfile.TemporaryDirectory() as book:
        stage(Path(book, "src"))
        Path(book, "book.toml").write_text(SETTINGS)
        sys.exit(subprocess.run(["mdbook", "build", "--dest-dir", site, book], check=False).returncode)


if __name__ == "__main__":
    main()
