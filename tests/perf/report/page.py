"""Fills the marked blocks of a Markdown page with the tables of rows.toml."""
import re
from dataclasses import dataclass

from figures import Figure, markdown
from records import Record, ReportError

BLOCK = re.compile(r"(<!-- figures: (\S+) -->\n).*?(<!-- end -->)", re.DOTALL)
HEADINGS = {"docker": "Docker", "crun": "Docker with crun", "podman": "Podman", "etcd": "etcd", "unsynced": "without syncs", "shoal": "direct"}


@dataclass(frozen=True)
class Row:
    title: str
    part: str
    metric: str
    goal: str = ""
    reference: str = "docker"
    reference_metric: str = ""

    def figure(self, records: dict[str, Record]) -> Figure:
        if self.part not in records:
            raise ReportError(f"the part {self.part} has no record")
        record = records[self.part]
        return Figure(self.metric, record.values(self.metric, "shoal"), record.values(self.reference_metric or self.metric, self.reference))


def table(rows: list[Row], records: dict[str, Record]) -> str:
    reference = rows[0].reference
    if reference not in HEADINGS or any(row.reference != reference for row in rows):
        raise ReportError(f"the table of '{rows[0].title}' needs the same reference in all rows, one of {', '.join(HEADINGS)}")
    lines = []
    for row in rows:
        figure = row.figure(records)
        goal = row.goal if not row.goal or figure.meets(row.goal) else f"{row.goal} **missed**"
        lines.append([row.title, *figure.cells(), goal, f"`{row.part}`"])
    return markdown(["figure", "Shoal", HEADINGS[reference], "ratio", "interval", "n", "goal", "part"], lines)


def blocks(tables: dict[str, list[Row]], records: dict[str, Record]) -> dict[str, str]:
    """Each table by its name, with `headlines` in short and `runs` for the dates and machines."""
    made = {name: table(rows, records) for name, rows in tables.items()}
    made["headlines"] = markdown(["figure", "Shoal", "Docker"], [[row.title, *row.figure(records).cells()[:2]] for row in tables["headlines"]])
    runs: dict[tuple[str, str], list[str]] = {}
    for part in sorted({row.part for rows in tables.values() for row in rows}):
        runs.setdefault((records[part].date, records[part].machine), []).append(f"`{part}`")
    made["runs"] = markdown(["parts", "measured", "machine"], [[", ".join(parts), *run] for run, parts in sorted(runs.items())])
    return made


def fill(page: str, made: dict[str, str]) -> str:
    def block(found: re.Match[str]) -> str:
        if found[2] not in made:
            raise ReportError(f"rows.toml has no table {found[2]}")
        return f"{found[1]}{made[found[2]]}\n{found[3]}"

    filled, count = BLOCK.subn(block, page)
    if count != page.count("<!-- figures:"):
        raise ReportError("a block of figures has no <!-- end -->")
    return filled
