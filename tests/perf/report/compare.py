"""Finds the rows in which Shoal is worse than another engine of the same runs."""
from figures import Figure, markdown
from records import Record, ReportError


def pool(records: list[Record], reference: str) -> list[Figure]:
    """Joins the runs. A run counts for a metric only if it measured both engines."""
    figures: dict[str, Figure] = {}
    for record in records:
        for metric, engines in record.samples.items():
            if reference in engines and "shoal" in engines:
                figure = figures.setdefault(metric, Figure(metric, [], []))
                figure.ours.extend(engines["shoal"])
                figure.theirs.extend(engines[reference])
    if not figures:
        raise ReportError(f"no record has both shoal and {reference}")
    return list(figures.values())


def verdict(figure: Figure, limit: float) -> str:
    interval = figure.interval()
    if interval is None:
        return "too few samples"
    return "**worse**" if min(map(figure.cost, interval)) > limit else "uncertain"


def compare(records: list[Record], reference: str, percent: float) -> tuple[str, bool]:
    """The report, and whether all was measured and every median is within the limit."""
    limit, figures = 1 + percent / 100, pool(records, reference)
    rows = [[figure.metric, *figure.cells(), verdict(figure, limit)] for figure in figures if figure.cost(figure.ratio) > limit]
    findings = [markdown(["metric", "shoal", reference, "ratio", "interval", "n", "verdict"], rows)] if rows else []
    for record in records:
        for group, errors in record.failed.items():
            findings += [f"{group} failed on {engine}: {error}" for engine, error in errors.items() if engine in ("shoal", reference)]
        findings += [f"shoal has no {metric}" for metric, has in record.samples.items() if reference in has and "shoal" not in has]
    summary = f"{len(rows)} of {len(figures)} rows are more than {percent:g} % worse than {reference}"
    return "\n".join([*findings, summary]), not findings
