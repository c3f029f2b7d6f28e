//! Process resource metrics. Values that the platform does not provide are omitted.

use rustix::time::{ClockId, clock_gettime};

use super::page::Page;

/// Appends the `process_*` metrics.
pub(super) fn write(page: &mut Page, started_ms: i64) {
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    let cpu = cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9;
    page.one("process_cpu_seconds_total", cpu);
    page.one("process_start_time_seconds", started_ms as f64 / 1000.0);
    if let Some(bytes) = resident() {
        page.one("process_resident_memory_bytes", bytes as f64);
    }
    if let Ok(files) = std::fs::read_dir("/proc/self/fd") {
        // Exclude the descriptor used to read the directory.
        let count = files.count().saturating_sub(1);
        page.one("process_open_fds", count as f64);
    }
}

fn resident() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}
