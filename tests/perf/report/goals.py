"""Lists the goals that the records miss."""
from figures import Figure, markdown
from records import Record, ReportError


def missed(goals: dict[str, dict[str, str | list[str]]], records: list[Record]) -> str:
    rows = []
    for record in records:
        for metric, entry in goals.get(record.part, {}).items():
            goal, reference, *other = [entry, "docker"] if isinstance(entry, str) else entry
            try:
                figure = Figure(metric, record.values(metric, "shoal"), record.values(other[0] if other else metric, reference))
            except ReportError:
                if not record.failed:
                    raise
                rows.append([record.part, metric, "not measured", "", "", "", "", goal])
                continue
            if not figure.meets(goal):
                rows.append([record.part, metric, *figure.cells(), goal])
    return markdown(["part", "metric", "shoal", "reference", "ratio", "interval", "n", "goal"], rows)
