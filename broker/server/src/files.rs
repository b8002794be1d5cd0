//! The limit on open file descriptors.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The limit that macOS grants every process.
const OPEN_MAX: u64 = 10_240;

/// Raises the soft limit of this process and its children to the system's maximum, and returns it.
/// Shells commonly start with 1,024, which a few clients use up.
pub(crate) fn raise_limit() -> usize {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        // macOS reports no hard limit, but refuses an unlimited soft one.
        current: limit
            .maximum
            .or(limit.current.map(|files| files.max(OPEN_MAX))),
        maximum: limit.maximum,
    };
    let now = match setrlimit(Resource::Nofile, raised) {
        Ok(()) => raised.current,
        Err(_) => limit.current,
    };
    now.and_then(|files| usize::try_from(files).ok())
        .unwrap_or(usize::MAX)
}
