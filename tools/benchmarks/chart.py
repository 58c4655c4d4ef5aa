"""Draws the comparisons with other systems as bars on a logarithmic scale."""

import math
from html import escape

from .common import Comparison

WIDTH = 860
ROW = 20
# The horizontal position of the ratio 1, and the distance between a ratio and its double.
EVEN = 540
DOUBLING = 60
# The ratios with a grid line. Longer bars end at the first or the last.
GRID = (0.25, 0.5, 1, 2, 4, 8, 16)
BETTER, WORSE = "#2a7f62", "#c2571a"


def position(ratio: float) -> float:
    """Returns the horizontal position of a ratio."""
    return EVEN + DOUBLING * math.log2(min(max(ratio, GRID[0]), GRID[-1]))


def text(x: float, y: float, content: str, attributes: str = "") -> str:
    """Returns a text element."""
    return f'<text x="{x:.0f}" y="{y:.0f}"{attributes}>{escape(content)}</text>'


def bar(comparison: Comparison, y: int) -> list[str]:
    """Returns the label, the bar and the figure of one row."""
    left, right = sorted((EVEN, position(comparison.advantage)))
    colour = BETTER if comparison.advantage >= 1 else WORSE
    return [
        text(24, y, comparison.case),
        f'<rect x="{left:.0f}" y="{y - 11}" width="{max(right - left, 1):.0f}" height="14" fill="{colour}"/>',
        text(right + 6, y, f"{comparison.advantage:.2f}"),
    ]


def draw(comparisons: list[Comparison]) -> str:
    """Returns the chart as SVG."""
    bold = ' font-weight="bold"'
    rows: list[str] = []
    y = 2 * ROW
    for heading in dict.fromkeys(one.heading for one in comparisons):
        y += ROW + 8
        rows.append(text(12, y, heading, bold))
        for comparison in (one for one in comparisons if one.heading == heading):
            y += ROW
            rows += bar(comparison, y)
    grid = []
    for ratio in GRID:
        colour = "#555" if ratio == 1 else "#e3e3e3"
        grid.append(f'<path d="M{position(ratio):.0f} {2 * ROW + 12}V{y + 8}" stroke="{colour}"/>')
        grid.append(text(position(ratio), 2 * ROW + 6, f"{ratio:g}", ' text-anchor="middle"'))
    size = f'viewBox="0 0 {WIDTH} {y + ROW}" width="{WIDTH}"'
    return "\n".join(
        [
            f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13" fill="#222">',
            '<rect width="100%" height="100%" fill="#fff"/>',
            text(12, ROW + 2, "How many times better Thalweg is. Below 1, the other system is better.", bold),
            *grid,
            *rows,
            "</svg>\n",
        ]
    )
