//! Process memory measurements, from Linux's `/proc`.

/// The current resident set size in bytes.
///
/// # Panics
/// If `/proc/self/status` is unavailable.
pub fn resident() -> usize {
    status_bytes("VmRSS:")
}

/// Tracks the peak resident set size.
#[derive(Debug)]
pub struct Peak {
    before: usize,
}

impl Peak {
    /// Resets the peak and starts measuring.
    ///
    /// # Panics
    /// If the kernel does not allow the reset.
    pub fn start() -> Self {
        std::fs::write("/proc/self/clear_refs", "5").expect("procfs is available");
        Self { before: resident() }
    }

    /// The peak growth since the start, in bytes.
    ///
    /// # Panics
    /// As [`resident`].
    pub fn more(&self) -> usize {
        status_bytes("VmHWM:").saturating_sub(self.before)
    }
}

fn status_bytes(name: &str) -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("procfs is available");
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix(name))
        .expect("a line about it");
    let kibibytes: usize = line
        .trim()
        .trim_end_matches(" kB")
        .parse()
        .expect("a number");
    kibibytes << 10
}
