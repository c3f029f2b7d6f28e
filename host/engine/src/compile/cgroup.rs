//! The memory that is left in this process's container or systemd unit.

use std::path::Path;

/// Where a version of cgroups is mounted, and its files for the limit and the statistics.
struct Layout {
    /// The controller that its line in `/proc/self/cgroup` names.
    controller: &'static str,
    mount: &'static str,
    limit: &'static str,
    /// The line of `memory.stat` that leaves out the page cache, which the kernel can reclaim.
    used: &'static str,
}

const LAYOUTS: [Layout; 2] = [
    Layout {
        controller: "",
        mount: "/sys/fs/cgroup",
        limit: "memory.max",
        used: "anon ",
    },
    Layout {
        controller: "memory",
        mount: "/sys/fs/cgroup/memory",
        limit: "memory.limit_in_bytes",
        used: "total_rss ",
    },
];

/// The unused bytes under the tightest limit, or `None` if there is no limit.
pub(super) fn available_bytes() -> Option<u64> {
    available(|path| std::fs::read_to_string(path).ok())
}

fn available(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"))?;
    let mut found = Vec::new();
    for layout in &LAYOUTS {
        let prefix = format!(":{}:/", layout.controller);
        let Some((_, group)) = groups.lines().find_map(|line| line.split_once(&prefix)) else {
            continue;
        };
        // A parent's limit applies too, and a container may see its own group as the root.
        for group in Path::new(group).ancestors() {
            let dir = Path::new(layout.mount).join(group);
            let limit = read(&dir.join(layout.limit));
            let Some(limit) = limit.and_then(|text| text.trim().parse::<u64>().ok()) else {
                continue;
            };
            let statistics = read(&dir.join("memory.stat")).unwrap_or_default();
            let used = statistics
                .lines()
                .find_map(|line| line.strip_prefix(layout.used)?.parse().ok());
            found.push(limit.saturating_sub(used.unwrap_or(0)));
        }
    }
    found.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn available_with(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        available(|path| {
            let Ok(path) = path.strip_prefix("/sys/fs/cgroup") else {
                return Some(groups.to_owned());
            };
            let (_, text) = files.iter().find(|(name, _)| Path::new(name) == path)?;
            Some((*text).to_owned())
        })
    }

    #[test]
    fn tightest_limit_applies_less_the_memory_in_use() {
        assert_eq!(available_with("0::/\n", &[("memory.max", "max\n")]), None);
        let nested = [
            ("pod/node/memory.max", "1000\n"),
            ("pod/memory.max", "1200\n"),
            ("pod/memory.stat", "anon 300\nfile 800\nanon_thp 0\n"),
        ];
        assert_eq!(available_with("0::/pod/node\n", &nested), Some(900));
        let version_1 = [
            ("memory/memory.limit_in_bytes", "500\n"),
            ("memory/memory.stat", "rss 1\ntotal_rss 100\n"),
        ];
        let groups = "5:cpu:/docker/a\n4:memory:/docker/a\n";
        assert_eq!(available_with(groups, &version_1), Some(400));
    }
}
