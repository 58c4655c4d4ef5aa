//! The memory of a process.

/// Returns the resident memory of a process, in bytes.
pub fn resident_bytes(pid: u32) -> u64 {
    let kib = if cfg!(target_os = "linux") {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        line.expect("a process has a VmRSS").trim_end_matches("kB").to_owned()
    } else {
        let ps = std::process::Command::new("ps").args(["-o", "rss=", "-p", &pid.to_string()]).output();
        String::from_utf8(ps.unwrap().stdout).unwrap()
    };
    kib.trim().parse::<u64>().unwrap() * 1024
}
