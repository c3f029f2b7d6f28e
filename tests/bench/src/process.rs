//! What Linux reports about another process.

use std::fs;
use std::ops::Range;
use std::time::Duration;

use anyhow::Context as _;

/// The unit of the times in `/proc`.
const CLOCK_TICK: Duration = Duration::from_millis(10);
/// Positions in `/proc/PID/stat`, counted from the field after the name.
const PARENT: Range<usize> = 1..2;
const CHILDREN_TIMES: Range<usize> = 13..15;
/// How often to read a server's CPU time while its children are ending.
const READ_ATTEMPTS: usize = 100;

/// The CPU time of all its threads, including those that have ended.
#[expect(unsafe_code, reason = "`/proc` has this time only in steps of 10 ms")]
pub(crate) fn cpu_time(process: u32) -> anyhow::Result<Duration> {
    // Linux's id for the scheduler's clock of a process, as `clock_getcpuclockid` computes it.
    let clock = (!libc::clockid_t::try_from(process)? << 3) | 2;
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the pointer is valid for the call, and an unknown clock is only an error.
    let status = unsafe { libc::clock_gettime(clock, &raw mut time) };
    anyhow::ensure!(status == 0, "process {process} has ended");
    Ok(Duration::new(
        time.tv_sec.try_into()?,
        time.tv_nsec.try_into()?,
    ))
}

/// The CPU time of a server and all its children, living or ended, except one.
pub(crate) fn server_time(server: u32, except: Option<u32>) -> anyhow::Result<Duration> {
    for _ in 0..READ_ATTEMPTS {
        let mut living = children(server)?;
        living.retain(|&child| Some(child) != except);
        // A child that ends after the listing fails the sum, so none is counted twice.
        let ended = ended_children_time(server)?;
        let times = living.into_iter().chain([server]).map(cpu_time);
        if let Ok(time) = times.sum::<anyhow::Result<Duration>>() {
            return Ok(ended + time);
        }
    }
    anyhow::bail!("the server's processes keep changing")
}

/// The CPU time of the children that it has waited for.
pub(crate) fn ended_children_time(process: u32) -> anyhow::Result<Duration> {
    Ok(CLOCK_TICK * stat_sum(process, CHILDREN_TIMES)?)
}

pub(crate) fn parent(process: u32) -> anyhow::Result<u32> {
    stat_sum(process, PARENT)
}

fn children(process: u32) -> anyhow::Result<Vec<u32>> {
    let entries = fs::read_dir("/proc")?.flatten();
    let all = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    Ok(all
        .filter(|&other| parent(other).ok() == Some(process))
        .collect())
}

/// A size in `/proc/PID/status`, such as `VmRSS`.
pub(crate) fn mebibytes(process: u32, field: &'static str) -> anyhow::Result<f64> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find(|line| line.starts_with(field));
    let kibibytes = line.and_then(|line| line.split_whitespace().nth(1));
    Ok(kibibytes.context(field)?.parse::<f64>()? / 1024.0)
}

fn stat_sum(process: u32, positions: Range<usize>) -> anyhow::Result<u32> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    let (_, fields) = stat.rsplit_once(')').context("a process name")?;
    let fields = fields
        .split_whitespace()
        .take(positions.end)
        .skip(positions.start);
    Ok(fields.map(str::parse::<u32>).sum::<Result<_, _>>()?)
}
