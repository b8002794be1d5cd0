//! The memory that is still available in this process's cgroup, such as that of a container.

use std::fs;
use std::path::{Path, PathBuf};

/// The names of the memory files in one version of cgroups.
#[derive(Debug)]
struct Layout {
    limit: &'static str,
    usage: &'static str,
    /// The entries of `memory.stat` that count the page cache, which the kernel can reclaim.
    cache: [&'static str; 2],
}

const V1: Layout = Layout {
    limit: "memory.limit_in_bytes",
    usage: "memory.usage_in_bytes",
    cache: ["total_active_file", "total_inactive_file"],
};

const V2: Layout = Layout {
    limit: "memory.max",
    usage: "memory.current",
    cache: ["active_file", "inactive_file"],
};

/// The cgroup that limits the memory of this process.
#[derive(Debug)]
pub(crate) struct Cgroup {
    layout: &'static Layout,
    /// Its directory, and those of its visible ancestors: each may have a limit.
    levels: Vec<PathBuf>,
}

impl Cgroup {
    /// The cgroup of this process; `None` if none is mounted.
    pub(crate) fn own() -> Option<Self> {
        let read = |file| fs::read_to_string(file).ok();
        Self::find(&read("/proc/self/cgroup")?, &read("/proc/self/mountinfo")?)
    }

    /// With both versions mounted, the memory controller belongs to version 1 if that lists it.
    pub(crate) fn find(memberships: &str, mounts: &str) -> Option<Self> {
        let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
        let member_of = |is_wanted: &dyn Fn(&str) -> bool| {
            memberships.lines().find_map(|line| {
                let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
                is_wanted(controllers).then(|| PathBuf::from(path))
            })
        };
        let (layout, kind, path) = match member_of(&has_memory) {
            Some(path) => (&V1, "cgroup", path),
            None => (&V2, "cgroup2", member_of(&str::is_empty)?),
        };

        // Find where that hierarchy is mounted.
        mounts.lines().find_map(|line| {
            let (mount, filesystem) = line.split_once(" - ")?;
            let mut mount = mount.split(' ');
            let root = mount.nth(3)?;
            let point = Path::new(mount.next()?);
            let mut filesystem = filesystem.split(' ');
            let filesystem_kind = filesystem.next()?;
            let options = filesystem.nth(1)?;
            if filesystem_kind != kind || (kind == "cgroup" && !has_memory(options)) {
                return None;
            }

            // A container may have its own cgroup mounted as the top.
            let below = path.strip_prefix(root).ok()?;
            let levels = below.ancestors().map(|level| point.join(level)).collect();
            Some(Self { layout, levels })
        })
    }

    /// The bytes that can be allocated before a limit is reached; `None` without a limit.
    pub(crate) fn available_bytes(&self) -> Option<u64> {
        let levels = self.levels.iter();
        levels.filter_map(|level| self.available_at(level)).min()
    }

    fn available_at(&self, level: &Path) -> Option<u64> {
        let read = |file: &str| fs::read_to_string(level.join(file)).ok();
        let number = |file: &str| read(file)?.trim().parse::<u64>().ok();
        // Without a limit, version 2 has the word `max`, and version 1 a huge number.
        let limit = number(self.layout.limit)?;
        let usage = number(self.layout.usage)?;

        let stat = read("memory.stat").unwrap_or_default();
        let entries = stat.lines().filter_map(|line| line.split_once(' '));
        let cache = entries.filter(|(name, _)| self.layout.cache.contains(name));
        let cache: u64 = cache
            .filter_map(|(_, bytes)| bytes.parse::<u64>().ok())
            .sum();
        Some(limit.saturating_sub(usage.saturating_sub(cache)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(level: &Path, files: [(&str, &str); 3]) {
        fs::create_dir_all(level).unwrap();
        for (name, text) in files {
            fs::write(level.join(name), format!("{text}\n")).unwrap();
        }
    }

    #[test]
    fn version_2_has_the_least_that_any_ancestor_has_left() {
        let top = tempfile::tempdir().unwrap();
        let level = |path: &str, max, current| {
            let stat = ("memory.stat", "anon 9\nactive_file 30\ninactive_file 70");
            let files = [("memory.max", max), ("memory.current", current), stat];
            write(&top.path().join(path), files);
        };
        let point = top.path().display();
        let mounts = format!("30 24 0:26 / {point} rw shared:4 - cgroup2 cgroup2 rw,nsdelegate");
        let available = |path| Cgroup::find(path, &mounts).unwrap().available_bytes();
        level("pod/broker", "max", "300");
        assert_eq!(available("0::/pod/broker"), None);
        level("pod/broker", "1000", "300");
        assert_eq!(available("0::/pod/broker"), Some(800));
        level("pod", "2000", "1900");
        assert_eq!(available("0::/pod/broker"), Some(200));
        // In a cgroup namespace, the container's cgroup is the top.
        level("", "500", "700");
        assert_eq!(available("0::/"), Some(0));
    }

    #[test]
    fn version_1_is_found_beside_version_2_and_inside_a_container() {
        let top = tempfile::tempdir().unwrap();
        let stat = "inactive_file 1\ntotal_active_file 30\ntotal_inactive_file 70";
        let files = [
            ("memory.limit_in_bytes", "1000"),
            ("memory.usage_in_bytes", "600"),
            ("memory.stat", stat),
        ];
        write(&top.path().join("memory"), files);
        let point = top.path().display();
        let mounts = format!(
            "1 0 0:1 / {point}/unified rw - cgroup2 cgroup2 rw\n\
             2 0 0:2 /docker/1f {point}/cpu rw - cgroup cgroup rw,cpu,cpuacct\n\
             3 0 0:3 /docker/1f {point}/memory rw - cgroup cgroup rw,memory"
        );
        let memberships = "5:cpu,cpuacct:/docker/1f\n4:memory:/docker/1f\n0::/";
        let cgroup = Cgroup::find(memberships, &mounts).unwrap();
        assert_eq!(cgroup.available_bytes(), Some(500));
        assert!(Cgroup::find(memberships, "").is_none());
    }
}
