"""The machine, and its speed without a broker."""

import json
import os
import platform
import re
import subprocess
import tempfile
from pathlib import Path

from .common import Settings, Table


def describe(_settings: Settings) -> Table:
    yield ["processor", "cores", "memory, GiB", "kernel", "file system"]
    models = re.findall(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    yield [
        models[0] if models else platform.machine(),
        len(os.sched_getaffinity(0)),
        os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30,
        f"{platform.system()} {platform.release()}",
        subprocess.check_output(["df", "--output=fstype", "."], text=True).split()[-1],
    ]


def limits(settings: Settings) -> Table:
    yield ["what", "figure"]
    command = [str(settings.load_binary), "limits", "--scratch-dir", tempfile.gettempdir(), "--output", "json"]
    report = json.loads(subprocess.check_output(command))
    yield ["write to the page cache, GB/s", report["page_cache_write_gb_per_second"]]
    yield ["loopback TCP, GB/s", report["loopback_tcp_gb_per_second"]]
    yield ["fdatasync after 4 KiB, p50, us", report["fdatasync_p50_us"]]
    yield ["fdatasync after 4 KiB, p99, us", report["fdatasync_p99_us"]]
    yield ["64 threads that append 4 KiB with shared syncs, appends/s", report["grouped_appends_per_second"]]
