"""Turns the benchmark's records into the manual's tables, or into a comparison with another engine."""
import argparse
import sys
import tomllib
from pathlib import Path

from compare import compare
from goals import missed
from page import Row, blocks, fill
from records import ReportError, load

HERE = Path(__file__).resolve().parent
PROJECT = HERE.parents[2]


def outdated() -> dict[Path, str]:
    """The files that differ from the records, with their right text."""
    record = {record.part: record for record in load(HERE.parent / "record")}.get("headline")
    if record is None:
        raise ReportError("tests/perf/record has no run of headline")
    listed = tomllib.loads((HERE / "rows.toml").read_text(encoding="utf-8"))
    tables = {name: [Row(*row) for row in rows] for name, rows in listed.items()}
    made = blocks(tables, record)
    files = {path: fill(path.read_text(encoding="utf-8"), made) for path in (PROJECT / "README.md", PROJECT / "docs/reference/performance.md")}
    return {path: text for path, text in files.items() if path.read_text(encoding="utf-8") != text}


def main() -> bool:
    parser = argparse.ArgumentParser(prog="python3 tests/perf/report", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("write", help="update README.md and docs/reference/performance.md from tests/perf/record")
    commands.add_parser("check", help="fail if write would change a file")
    commands.add_parser("goals", help="list the goals of tests/perf/goals.toml that the records miss")
    comparison = commands.add_parser("compare", help="list the rows in which Shoal is worse, and fail if there are any")
    comparison.add_argument("folders", type=Path, nargs="+", metavar="FOLDER", help="records; the samples of all runs are pooled")
    comparison.add_argument("--reference", default="earlier", help="the engine to compare with (default: earlier)")
    comparison.add_argument("--percent", type=float, default=10, help="how much worse a row may be (default: 10)")
    arguments = parser.parse_args()

    if arguments.command == "compare":
        records = [record for folder in arguments.folders for record in load(folder)]
        report, passed = compare(records, arguments.reference, arguments.percent)
        print(report)
        return passed
    if arguments.command == "goals":
        print(missed(tomllib.loads((HERE.parent / "goals.toml").read_text(encoding="utf-8")), load(HERE.parent / "record")))
        return True
    files = outdated()
    for path, text in files.items():
        if arguments.command == "write":
            path.write_text(text, encoding="utf-8")
            print(f"wrote {path.relative_to(PROJECT)}")
        else:
            print(f"{path.relative_to(PROJECT)} differs from the records: run python3 tests/perf/report write", file=sys.stderr)
    return arguments.command == "write" or not files


if __name__ == "__main__":
    try:
        sys.exit(0 if main() else 1)
    except (ReportError, OSError) as error:
        sys.exit(f"could not make the report: {error}")
