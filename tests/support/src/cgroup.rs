//! [`MemoryLimit`]: a control group in which the kernel kills a broker that takes too much memory.

use std::fs;
use std::path::{Path, PathBuf};

/// The names that differ between the two versions of control groups.
#[derive(Debug)]
struct Version {
    root: &'static str,
    limit: &'static str,
    /// The file with the counter `oom_kill`.
    events: &'static str,
    /// The setting with which 0 forbids swapping.
    swap: &'static str,
}

const V1: Version = Version {
    root: "/sys/fs/cgroup/memory",
    limit: "memory.limit_in_bytes",
    events: "memory.oom_control",
    swap: "memory.swappiness",
};

const V2: Version = Version {
    root: "/sys/fs/cgroup",
    limit: "memory.max",
    events: "memory.events",
    swap: "memory.swap.max",
};

/// A new control group with a memory limit and no swap. Drop it after its processes have ended.
#[derive(Debug)]
pub struct MemoryLimit {
    group: PathBuf,
    version: &'static Version,
}

impl MemoryLimit {
    /// Makes one of `mebibytes`.
    ///
    /// # Panics
    /// When that fails: the test needs root and the memory controller.
    #[must_use]
    pub fn make(mebibytes: u64) -> Self {
        let is_v1 = Path::new(V1.root).join(V1.limit).exists();
        let version = if is_v1 { &V1 } else { &V2 };
        let name = format!("millrace-test-{:016x}", fastrand::u64(..));
        let group = Path::new(version.root).join(name);
        fs::create_dir(&group).expect("control groups can be made");

        let limit = Self { group, version };
        limit.set(version.limit, mebibytes << 20);
        // A kernel without swap has no such setting.
        if limit.group.join(version.swap).exists() {
            limit.set(version.swap, 0);
        }
        limit
    }

    fn set(&self, name: &str, value: u64) {
        let written = fs::write(self.group.join(name), value.to_string());
        written.expect("the memory controller is enabled");
    }

    /// The words before a command that runs in the group from its first instruction.
    #[must_use]
    pub fn enter(&self) -> Vec<String> {
        let processes = self.group.join("cgroup.procs");
        let script = r#"echo $$ > "$0" && exec "$@""#;
        let words = ["/bin/sh", "-c", script, &processes.to_string_lossy()];
        words.map(str::to_owned).into()
    }

    /// How many processes the kernel has killed in the group for lack of memory.
    ///
    /// # Panics
    /// When the kernel does not count them.
    #[must_use]
    pub fn kills(&self) -> u64 {
        let events = fs::read_to_string(self.group.join(self.version.events));
        let events = events.expect("a file of the control group");
        let count = events
            .lines()
            .find_map(|line| line.strip_prefix("oom_kill "));
        count.and_then(|count| count.parse().ok()).expect("a count")
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.group);
    }
}
