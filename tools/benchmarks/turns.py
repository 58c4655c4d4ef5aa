"""Lets systems take turns, because the speed of a machine changes."""

import sys
from collections.abc import Callable, Sequence
from statistics import median

from .common import Settings

# The figure of each case.
Figures = dict[str, float]
# Measures each case once. It gets a name for topics that no other turn has.
Turn = Callable[[str], Figures]

TURNS = 3
MAX_WARM_UP_TURNS = 8
# A server is warm when a turn lowers its processor time by less than this share.
STABLE_WITHIN = 0.1


def warm_up(settings: Settings, turn: Turn) -> None:
    """Repeats a turn until the processor time of no case falls any more. A JVM needs several to compile its code."""
    last = turn("warm-up-0")
    for number in range(1, settings.size(MAX_WARM_UP_TURNS, 1)):
        figures = turn(f"warm-up-{number}")
        if all(figures[case] >= last[case] * (1 - STABLE_WITHIN) for case in figures if "server CPU" in case):
            return
        last = {case: min(last[case], figures[case]) for case in figures}
    if not settings.quick:
        print(f"warning: a server still gets faster after {MAX_WARM_UP_TURNS} turns", file=sys.stderr)


def alternate(settings: Settings, sides: Sequence[Turn]) -> dict[str, list[float]]:
    """Returns the median of each side for each case. Each round begins with another side."""
    figures: list[list[Figures]] = [[] for _ in sides]
    for number in range(settings.size(TURNS, 1)):
        for step in range(len(sides)):
            index = (number + step) % len(sides)
            figures[index].append(sides[index](f"round-{number}"))
    return {case: [median(turn[case] for turn in turns) for turns in figures] for case in figures[0][0]}


def against_warm_peer(settings: Settings, theirs: Turn, ours: Turn) -> dict[str, list[float]]:
    """Warms both sides up, and lets them alternate. Thalweg compiles nothing, and needs only one turn for that."""
    warm_up(settings, theirs)
    ours("warm-up")
    return alternate(settings, (theirs, ours))
