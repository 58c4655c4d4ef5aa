"""The settings and the output of all benchmarks."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import servers

# The rows of a table. The first row has the headings.
Table = Iterator[list[str | float]]


@dataclass(frozen=True)
class Comparison:
    """One bar of the chart."""

    # The other system, and which side syncs. Comparisons with the same heading stand together.
    heading: str
    case: str
    # How many times better Thalweg is. Below 1, the other system is better.
    advantage: float


@dataclass(frozen=True)
class Settings:
    """The settings of a run."""

    binary: Path
    # The program thalweg-load.
    load_binary: Path
    quick: bool
    # The comparisons with other systems that the run has measured so far.
    comparisons: list[Comparison] = field(default_factory=list)

    def compare(self, heading: str, case: str, theirs: float, ours: float) -> str:
        """Adds two figures to the chart, and returns their ratio. More is better only for a rate."""
        if not theirs or not ours:
            return ""
        is_rate = case.endswith(("records/s", "messages/s"))
        self.comparisons.append(Comparison(heading, case, ours / theirs if is_rate else theirs / ours))
        return f"{ours / theirs:.2f}"

    def load(self, cluster: servers.Cluster, arguments: str) -> Any:
        """Runs a benchmark of thalweg-load against the cluster, and parses its output."""
        return replace(cluster, binary=self.load_binary).json(arguments)

    def size[Size](self, full: Size, quick: Size) -> Size:
        """Chooses between the size for a full run and the size for --quick."""
        return quick if self.quick else full

    @property
    def seconds(self) -> float:
        """The duration of one measurement. Longer measurements at full speed would need more disk space."""
        return self.size(3, 0.1)


Benchmark = Callable[[Settings], Table]


def format_cell(cell: str | float) -> str:
    """Formats a number as a whole number, or with three significant digits if it is small."""
    if isinstance(cell, str):
        return cell
    return f"{cell:,.0f}" if cell >= 100 else f"{cell:.3g}"


def print_table(title: str, table: Table) -> None:
    """Prints a Markdown section. Each row appears when it is measured."""
    headings = next(table)
    print(f"## {title}\n\n| {' | '.join(map(format_cell, headings))} |\n{'|---' * len(headings)}|", flush=True)
    for row in table:
        print(f"| {' | '.join(map(format_cell, row))} |", flush=True)
    print(flush=True)
