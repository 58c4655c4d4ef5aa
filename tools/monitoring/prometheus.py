"""Runs Prometheus with the shipped rules, and queries it."""

import json
import re
import tempfile
import urllib.parse
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import servers

from monitoring import ROOT, tool

UNIT_SECONDS = {"m": 60, "h": 3_600, "d": 86_400}
WITHOUT_PROXY = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def speed_up(rules: str, speed: int) -> str:
    """Divides each `for`, range and offset by `speed`. Selectors and thresholds stay as they are."""

    def shorten(found: re.Match[str]) -> str:
        prefix, number, unit = found.groups()
        return f"{prefix}{int(number) * UNIT_SECONDS[unit] // speed}s"

    return re.sub(r"(for: |\[|offset )(\d+)([mhd])\b", shorten, rules)


@dataclass
class Prometheus:
    """A running Prometheus."""

    url: str
    # The factor by which the durations in its rules are shorter.
    speed: int

    def _get(self, path: str, **parameters: str) -> Any:
        url = f"{self.url}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"
        with WITHOUT_PROXY.open(url, timeout=servers.WAIT_LIMIT) as response:
            return json.load(response)["data"]

    def values(self, query: str) -> list[float]:
        """Returns the present value of each series."""
        return [float(series["value"][1]) for series in self._get("query", query=query)["result"]]

    def is_firing(self, alert: str) -> bool:
        """`alert` is a name with optional labels, such as `ThalwegWritesRefused protocol=http`."""
        name, *labels = alert.split()
        pairs = [["alertname", name], ["alertstate", "firing"], *(label.split("=") for label in labels)]
        selector = ",".join(f'{label}="{value}"' for label, value in pairs)
        return bool(self.values(f"ALERTS{{{selector}}}"))

    def fired(self) -> list[dict[str, str]]:
        """Returns the labels of each alert that has fired since the start."""
        return list(self._get("series", **{"match[]": 'ALERTS{alertstate="firing"}'}))

    def rule_errors(self) -> list[str]:
        rules = [rule for group in self._get("rules")["groups"] for rule in group["rules"]]
        return [f"{rule['name']}: {rule.get('lastError')}" for rule in rules if rule["health"] != "ok"]

    def scraped_targets(self) -> int:
        """Returns 0 while Prometheus starts."""
        try:
            return len(self.values("up == 1"))
        except OSError:
            return 0


@contextmanager
def start(targets: Sequence[str], speed: int) -> Iterator[Prometheus]:
    """Runs Prometheus with temporary data, and waits until it scrapes all targets."""
    [address] = servers.free_addresses(1)
    settings = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["alerts.yaml"],
        "scrape_configs": [{"job_name": "thalweg", "static_configs": [{"targets": targets}]}],
    }
    flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={address}"]
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "prometheus.yml").write_text(json.dumps(settings))
        (folder / "alerts.yaml").write_text(speed_up((ROOT / "deploy/prometheus/alerts.yaml").read_text(), speed))
        with servers.Process("prometheus", [tool("prometheus"), *flags], cwd=folder):
            monitor = Prometheus(f"http://{address}", speed)
            servers.wait_until("Prometheus scrapes all servers", lambda: monitor.scraped_targets() == len(targets))
            yield monitor
