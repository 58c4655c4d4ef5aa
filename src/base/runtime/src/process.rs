//! Resources that the process uses, and its limits.

use std::io;
use std::sync::LazyLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};

static STARTED: LazyLock<Instant> = LazyLock::new(Instant::now);
static ID: LazyLock<String> = LazyLock::new(|| {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("{:x}-{:x}", std::process::id(), since_epoch.as_nanos())
});

/// The resources that the process uses at one moment.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ProcessStats {
    /// The processor time of all threads so far, user and system, in seconds.
    pub cpu_seconds: f64,
    /// The resident memory in bytes. `None` on systems other than Linux.
    pub resident_bytes: Option<u64>,
    /// The time since the first call to [`raise_nofile_limit`] or [`process_stats`].
    pub uptime: Duration,
    /// The number of open file descriptors. `None` if the operating system does not report it.
    pub open_fds: Option<u64>,
}

/// A globally unique name of this process. It contains the process id and the time of the first call.
pub fn process_id() -> &'static str {
    &ID
}

/// Reads the process's resource usage. This reads some small system files: call it about once per second, not
/// for each request.
pub fn process_stats() -> ProcessStats {
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    ProcessStats {
        // This clock counts user and system time together.
        cpu_seconds: cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9,
        resident_bytes: resident_bytes(),
        uptime: STARTED.elapsed(),
        open_fds: open_fds(),
    }
}

/// Raises the soft limit of open files to the hard limit, and returns the new limit (`u64::MAX` if there is
/// none). A broker has several open files for each partition, so the usual soft limit of 1,024 is too low.
pub fn raise_nofile_limit() -> io::Result<u64> {
    LazyLock::force(&STARTED);
    let limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        let wanted = Rlimit { current: limit.maximum.map(reachable), maximum: limit.maximum };
        setrlimit(Resource::Nofile, wanted)?;
    }
    Ok(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX))
}

// macOS reports a hard limit that it does not accept as a soft limit. `OPEN_MAX` is the largest accepted
// value.
#[cfg(target_os = "macos")]
fn reachable(hard: u64) -> u64 {
    const OPEN_MAX: u64 = 10_240;
    hard.min(OPEN_MAX)
}

#[cfg(not(target_os = "macos"))]
fn reachable(hard: u64) -> u64 {
    hard
}

/// The number of processors that this process may use, at least 1. Cgroup quotas and CPU affinity count.
pub fn available_parallelism() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

#[cfg(target_os = "linux")]
fn resident_bytes() -> Option<u64> {
    // The second field of `statm` is the number of resident pages.
    let statm = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = statm.split_ascii_whitespace().nth(1)?.parse().ok()?;
    pages.checked_mul(rustix::param::page_size() as u64)
}

#[cfg(not(target_os = "linux"))]
fn resident_bytes() -> Option<u64> {
    None
}

fn open_fds() -> Option<u64> {
    let folder = if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" };
    let count = std::fs::read_dir(folder).ok()?.count() as u64;
    // One of the descriptors belongs to the folder that is being read.
    Some(count.saturating_sub(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_and_uptime_grow() {
        let before = process_stats();
        let mut sum = 0_u64;
        // Works until the clock shows a difference, so that the test does not depend on the machine's speed.
        while process_stats().cpu_seconds <= before.cpu_seconds {
            sum = std::hint::black_box(sum.wrapping_add(1));
        }
        assert!(before.cpu_seconds > 0.0);
        assert!(process_stats().uptime >= before.uptime);
        assert!(available_parallelism() >= 1);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn linux_reports_memory_and_files() {
        let stats = process_stats();
        assert!(stats.resident_bytes.unwrap() > 0);
        assert!(stats.open_fds.unwrap() >= 3);
    }

    #[test]
    fn the_file_limit_is_raised_to_the_hard_limit() {
        let first = raise_nofile_limit().unwrap();
        let limit = getrlimit(Resource::Nofile);
        assert_eq!(limit.current.unwrap_or(u64::MAX), first);
        assert_eq!(raise_nofile_limit().unwrap(), first);
        if cfg!(target_os = "linux") {
            assert_eq!(limit.current, limit.maximum);
        }
    }
}
