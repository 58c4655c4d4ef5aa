"""Consumer groups. The coordinator has its own process, so that its load can be measured."""

import servers

from .common import Settings, Table


def measure(settings: Settings) -> Table:
    yield ["case", "figure"]
    duration = f"--seconds {settings.size(2, 0.1)}"
    with servers.separate(settings.binary, coordinators=1) as cluster:
        for callers, flags in {
            "members of one group": "--groups 1 --members",
            "members of 64 groups": "--groups 64 --members",
            "callers that are not members, one group": "--groups 1",
            "callers that are not members, 64 groups": "--groups 64",
        }.items():
            report = settings.load(cluster, f"group commits --callers 64 --partitions 64 {flags} {duration}")
            yield [f"64 {callers}, commits/s", report["commits_per_second"]]

        members = settings.size(1_000, 20)
        report = settings.load(cluster, f"group members --members {members} --partitions {members}")
        yield [f"{members:,} members: stable after the last join, ms", report["stable_after_last_join_ms"]]
        yield ["one of them leaves: until others have its partitions, p50, ms", report["p50_us"] / 1e3]

        members, groups = settings.size((10_000, 100), (20, 2))
        flags = f"--members {members} --groups {groups} --pid {cluster.servers['coordinator-1'].child.pid}"
        report = settings.load(cluster, f"group heartbeats {flags} --seconds {2 * settings.seconds}")
        yield [f"{members:,} idle members in {groups} groups: coordinator, cores", report["coordinator_cores"]]
        yield ["the same: coordinator's memory, MB", report["coordinator_resident_mb"]]

        flags = f"--records {settings.size(1_000_000, 1_000)} --config write.caching=true"
        for reader, command in {"a Subscribe stream": "subscribe", "a consumer of the SDK": "consumer"}.items():
            report = settings.load(cluster, f"group {command} {flags}")
            yield [f"{reader}, records of 1 KiB per second", report["records_per_second"]]
