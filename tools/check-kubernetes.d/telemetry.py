"""The parts of the check `telemetry` that read JSON and YAML. It runs in the folder with manifests.yaml.

telemetry.py collected PROTOCOL TRACE TOPIC    checks the collector's output on standard input
telemetry.py settings NAMESPACE                writes the settings of Prometheus
telemetry.py scraped URL                       checks the targets of Prometheus, and runs all queries
"""

import json
import pathlib
import re
import sys
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from typing import Any

import yaml  # type: ignore[import-untyped]

SERVERS = {"thalweg-broker", "thalweg-controller", "thalweg-coordinator", "thalweg-operator"}
COMPONENT = "__meta_kubernetes_pod_label_app_kubernetes_io_component"
PORT = "__meta_kubernetes_pod_container_port_name"
# The metrics of features that this cluster does not use. tools/check-monitoring checks them.
UNUSED = tuple(
    f"thalweg_{name}_" for name in ("queue", "delayed", "store", "backup", "mirror", "schema_validation", "kafka")
)


def require(holds: object, problem: str) -> None:
    """Ends the program with the problem unless the condition holds."""
    if not holds:
        sys.exit(problem)


def values(tree: Any, key: str) -> Iterator[Any]:
    """All values of a key, at any depth."""
    if isinstance(tree, dict):
        if key in tree:
            yield tree[key]
        tree = list(tree.values())
    if isinstance(tree, list):
        for branch in tree:
            yield from values(branch, key)


def manifests(kind: str) -> list[Any]:
    """The rendered manifests of a kind."""
    found = yaml.safe_load_all(pathlib.Path("manifests.yaml").read_text())
    return [manifest for manifest in found if manifest and manifest["kind"] == kind]


def collected(protocol: str, trace: str, topic: str) -> None:
    """Every kind of server has sent metrics and logs, and one trace leads from the producer to the consumer."""
    senders: dict[str, set[str]] = {"resourceSpans": set(), "resourceMetrics": set(), "resourceLogs": set()}
    spans = []
    for line in sys.stdin:
        if not (line.startswith('{"resource') and line.endswith("\n")):
            continue
        for signal, resources in json.loads(line).items():
            for resource in resources:
                attributes = {one["key"]: one["value"]["stringValue"] for one in resource["resource"]["attributes"]}
                if attributes.get("protocol") == protocol:
                    senders[signal].add(attributes["service.name"])
                    spans += [span for some in values(resource, "spans") for span in some if span["traceId"] == trace]
    for signal in ["resourceMetrics", "resourceLogs"]:
        require(senders[signal] >= SERVERS, f"{signal} came only from {senders[signal]}")
    named = {span["name"].removesuffix(f" {topic}"): span for span in spans}
    require(named.keys() >= {"send", "append", "replicate", "commit", "poll"}, f"the trace has only {list(named)}")
    parents = {span.get("parentSpanId") for span in spans if span["name"].startswith("append")}
    require(named["send"]["spanId"] in parents, "the broker's span is not below the producer's")
    links = set(values([span.get("links") for span in spans if span["name"].startswith("poll")], "spanId"))
    require(named["send"]["spanId"] in links, "the consumer's span is not linked to the producer's")
    print(f"metrics and logs of {len(SERVERS)} kinds of servers, and {len(spans)} spans from produce to delivery")


def settings(namespace: str) -> None:
    """Translates the PodMonitors and the PrometheusRule, as the Prometheus operator does."""
    jobs = []
    for monitor in manifests("PodMonitor"):
        [endpoint] = monitor["spec"]["podMetricsEndpoints"]
        [components] = monitor["spec"]["selector"]["matchExpressions"]
        labels = ",".join(f"{key}={value}" for key, value in monitor["spec"]["selector"]["matchLabels"].items())
        pods = {"role": "pod", "namespaces": {"names": [namespace]}, "selectors": [{"role": "pod", "label": labels}]}
        kept = {COMPONENT: "|".join(components["values"]), PORT: endpoint["port"]}
        copied = {"namespace": "__meta_kubernetes_namespace", "pod": "__meta_kubernetes_pod_name"}
        job = {
            "job_name": monitor["metadata"]["name"],
            "scheme": endpoint.get("scheme", "http"),
            "scrape_interval": endpoint["interval"],
            "metrics_path": endpoint["path"],
            "kubernetes_sd_configs": [pods],
            "relabel_configs": [{"action": "keep", "source_labels": [key], "regex": kept[key]} for key in kept]
            + [{"source_labels": [source], "target_label": label} for label, source in copied.items()],
        }
        if tls := endpoint.get("tlsConfig"):
            job["tls_config"] = {"server_name": tls["serverName"], "ca_file": tls["ca"]["secret"]["key"]}
        jobs.append(job)
    whole = {"global": {"evaluation_interval": "2s"}, "rule_files": ["rules.yaml"], "scrape_configs": jobs}
    pathlib.Path("prometheus.yaml").write_text(yaml.safe_dump(whole))
    pathlib.Path("rules.yaml").write_text(yaml.safe_dump(manifests("PrometheusRule")[0]["spec"]))


def scraped(url: str) -> None:
    """All pods are scraped, the servers with TLS. Every query runs, and every metric in it has series."""

    def get(path: str, **parameters: str) -> Any:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            return json.load(opener.open(f"{url}/api/v1/{path}?{urllib.parse.urlencode(parameters)}"))["data"]
        except urllib.error.HTTPError as error:
            sys.exit(f"{path} {parameters}: {error.read().decode()}")

    targets = get("targets")["activeTargets"]
    schemes = sorted(target["scrapeUrl"].partition(":")[0] for target in targets if target["health"] == "up")
    require(schemes == ["http"] + ["https"] * 8, f"scraped: {schemes}; {set(values(targets, 'lastError'))}")
    rules = [rule for group in get("rules")["groups"] for rule in group["rules"]]
    require(rules and all(rule["health"] == "ok" for rule in rules), f"rules: {set(values(rules, 'lastError'))}")
    files = [one for configmap in manifests("ConfigMap") for one in configmap["data"].items()]
    dashboards = [json.loads(text) for name, text in files if name.endswith(".json")]
    require(dashboards, "there are no dashboards")
    queries = [rule["query"] for rule in rules]
    for query in values(dashboards, "expr"):
        queries.append(re.sub(r"\$\{?\w+\}?", ".*", re.sub(r"\$__\w+", "1m", query)))
    with_series = sum(bool(get("query", query=query)["result"]) for query in queries)
    used = set(re.findall(r"thalweg_\w+", " ".join(queries) + json.dumps(dashboards)))
    used = {name for name in used if not name.startswith(UNUSED)}
    missing = used - set(get("label/__name__/values"))
    require(not missing, f"these metrics have no series: {sorted(missing)}")
    print(f"Prometheus scrapes {len(targets)} pods, and has all {len(used)} metrics of {len(queries)} valid queries;")
    print(f"{with_series} of the queries return series")


if __name__ == "__main__":
    commands: dict[str, Any] = {"collected": collected, "settings": settings, "scraped": scraped}
    commands[sys.argv[1]](*sys.argv[2:])
