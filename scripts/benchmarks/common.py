"""The settings and the output of all benchmarks."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

Size = TypeVar("Size")
# The rows of a table. The first row has the headings.
Table = Iterator[list[str | float]]


@dataclass(frozen=True)
class Settings:
    """The settings of a run."""

    binary: Path
    quick: bool

    def size(self, full: Size, quick: Size) -> Size:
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
