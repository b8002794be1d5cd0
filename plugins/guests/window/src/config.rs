//! The configuration, as `config.schema.json` describes it.

use millrace_plugin::Problem;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Mode {
    Debounce,
    Batch,
    Absent,
}

/// The settings of a window.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    pub(crate) mode: Mode,
    pub(crate) seconds: f64,
    pub(crate) max_seconds: Option<f64>,
    pub(crate) count: Option<u64>,
    pub(crate) max_bytes: Option<usize>,
    pub(crate) after: Option<String>,
    pub(crate) expect: Option<String>,
}

impl Config {
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let settings = [
            ("/max_seconds", self.max_seconds.is_some(), Mode::Debounce),
            ("/count", self.count.is_some(), Mode::Batch),
            ("/max_bytes", self.max_bytes.is_some(), Mode::Batch),
            ("/after", self.after.is_some(), Mode::Absent),
            ("/expect", self.expect.is_some(), Mode::Absent),
        ];
        let mut problems = Vec::new();
        for (pointer, is_set, mode) in settings {
            if is_set && mode != self.mode {
                problems.push(Problem::new(pointer, "belongs to another mode"));
            } else if !is_set && mode == self.mode && mode == Mode::Absent {
                problems.push(Problem::new(
                    pointer,
                    "the mode absent needs this event type",
                ));
            }
        }
        if self.max_seconds.is_some_and(|most| most < self.seconds) {
            problems.push(Problem::new("/max_seconds", "must be at least `seconds`"));
        }
        problems
    }
}
