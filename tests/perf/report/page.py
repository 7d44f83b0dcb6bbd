"""Fills the marked blocks of a Markdown page with the tables of rows.toml."""
import re
from dataclasses import dataclass
from statistics import median

from figures import Figure, markdown
from records import Record, ReportError

BLOCK = re.compile(r"(<!-- figures: (\S+) -->\n).*?(<!-- end -->)", re.DOTALL)


@dataclass(frozen=True)
class Row:
    title: str
    metric: str
    note: str = ""
    # "docker", "" for a figure of Shoal alone, or another metric of Shoal's run.
    reference: str = "docker"

    def figure(self, record: Record) -> Figure | None:
        """None if a failure cost the record this metric."""
        theirs = (self.metric, "docker") if self.reference == "docker" else (self.reference or self.metric, "shoal")
        try:
            figure = Figure(self.metric, record.values(self.metric, "shoal"), record.values(*theirs))
        except ReportError:
            if record.failed:
                return None
            raise
        if min(median(figure.ours), median(figure.theirs)) <= 0:
            raise ReportError(f"a median of {self.metric} is not positive, so it is noise: remove its row from rows.toml")
        return figure

    def cells(self, record: Record) -> list[str]:
        figure = self.figure(record)
        if figure is None:
            return [self.title, "not measured", "", "", "", self.note]
        ours, theirs = figure.medians()
        comparison = [theirs, figure.standing()] if self.reference else ["", ""]
        return [self.title, ours, *comparison, str(figure.count), self.note]


def table(rows: list[Row], record: Record) -> str:
    reference = "Docker" if all(row.reference in ("docker", "") for row in rows) else "the floor"
    return markdown(["figure", "Shoal", reference, "Shoal is", "samples", "note"], [row.cells(record) for row in rows])


def shortfall(rows: list[Row], record: Record) -> str:
    """The README's sentence on the figures that it leaves out."""
    figures = [row.figure(record) for row in rows if row.reference == "docker"]
    standings = [figure.standing() for figure in figures if figure]
    worse = sum("worse" in standing for standing in standings)
    level = sum("×" not in standing for standing in standings)
    counts = f"Shoal is worse than Docker in {worse or 'none'} and level in {level or 'none'}"
    return f"Of [all {len(standings)} figures](docs/reference/performance.md), {counts}."


def blocks(tables: dict[str, list[Row]], record: Record) -> dict[str, str]:
    """Each table by its name, and the run that they are from. The README's has only the medians."""
    pages = {name: rows for name, rows in tables.items() if name != "readme"}
    medians = markdown(["figure", "Shoal", "Docker"], [row.cells(record)[:3] for row in tables["readme"]])
    return {name: table(rows, record) for name, rows in pages.items()} | {
        "readme": f"{medians}\n\n{shortfall([row for rows in pages.values() for row in rows], record)}",
        "run": f"Shoal {record.build}; {record.machine}; {record.date}.",
    }


def fill(page: str, made: dict[str, str]) -> str:
    def block(found: re.Match[str]) -> str:
        if found[2] not in made:
            raise ReportError(f"rows.toml has no table {found[2]}")
        return f"{found[1]}{made[found[2]]}\n{found[3]}"

    filled, count = BLOCK.subn(block, page)
    if count != page.count("<!-- figures:"):
        raise ReportError("a block of figures has no <!-- end -->")
    return filled
