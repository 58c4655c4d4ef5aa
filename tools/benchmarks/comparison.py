"""Comparisons of two servers. They take short turns, because the speed of a machine changes."""

import tempfile
from pathlib import Path
from statistics import median

import servers

from . import records
from .common import Settings, Table

CASES = records.CASES | {
    "commits of 64 members": "group commits --members --groups 1 --partitions 64",
    "create topics": "scale --steps 1 --data 0 --keep",
}


def take_turn(settings: Settings, cluster: servers.Cluster, case: str) -> tuple[str, float]:
    """Measures a case once. Returns the unit and the figure."""
    command = CASES[case]
    if case == "create topics":
        [report] = settings.load(cluster, f"{command} --topics {settings.size(1_000, 10)} --seconds 0.05")
        return "topics/s", report["created_per_second"]
    flags = f"--seconds {settings.size(0.3, 0.05)} --config file.delete.delay.ms=0"
    report = records.run(settings, cluster, f"{command} {flags}")
    if case.startswith("one at a time"):
        return "p50, us", report["p50_us"]
    return "commits/s" if case.startswith("commits") else "records/s", report["records_per_second"]


def compare(settings: Settings, case: str, rounds: int, *sides: servers.Cluster) -> list[str | float]:
    """Returns a row with the median of each side, and the median ratio of the second side to the first."""
    for side in sides:
        records.prepare(settings, side, case)
    figures: tuple[list[float], list[float]] = [], []
    for number in range(settings.size(rounds, 2)):
        for index in (0, 1) if number % 2 == 0 else (1, 0):
            unit, figure = take_turn(settings, sides[index], case)
            figures[index].append(figure)
    ratio = median(second / first for first, second in zip(*figures, strict=True))
    return [case, unit, *map(median, figures), f"{ratio:.2f}"]


def builds(settings: Settings, other: Path) -> Table:
    """Each build is its own server, and its own client for `thalweg bench`. Both get the same thalweg-load."""
    yield ["case", "unit", "other build", "this build", "ratio"]
    for case in CASES:
        with servers.dev(other) as first, servers.dev(settings.binary) as second:
            yield compare(settings, case, 16, first, second)


def tls(settings: Settings) -> Table:
    yield ["case", "unit", "plaintext", "TLS", "ratio"]
    with tempfile.TemporaryDirectory() as directory:
        ca, flags = servers.create_certificates(settings.binary, Path(directory))
        for case in ("produce 1 KiB, cached", "fetch 1 KiB from the page cache", "one at a time, 1,000/s, cached"):
            with servers.dev(settings.binary) as plain, servers.dev(settings.binary, *flags) as encrypted:
                encrypted.client_flags = [f"--tls-ca-file={ca}"]
                yield compare(settings, case, 8, plain, encrypted)
