//! [`Failure`]: why a plugin failed on an event.

use millrace_model::Problem;
use wasmtime::{Error, FrameInfo, PoolConcurrencyLimitError, Trap, WasmBacktrace};

use crate::runtime::contract;
use crate::runtime::guest::{TimedOut, cut};
use crate::runtime::lookups::Denied;
use crate::runtime::state::has_moved;

/// Longest code of a failure, in bytes.
const CODE_BYTES_MAX: usize = 64;

/// Longest detail of a failure, in bytes.
pub(crate) const DETAIL_BYTES_MAX: usize = 1024;

/// The [`Failure`] code for an optional destination queue that does not exist.
pub(crate) const QUEUE_GONE: &str = "queue_gone";

/// Why a plugin failed, with a stable code. The codes of the host begin with `plugin_`; a plugin
/// may use its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    /// Stable, in `snake_case`.
    pub(crate) code: String,
    /// A human-readable description.
    pub(crate) detail: String,
    /// Whether the plugin reported that a retry may succeed.
    pub(crate) may_succeed: bool,
    /// Whether a call for several events failed, so that this event may not be at fault.
    pub(crate) is_shared: bool,
    /// Whether the plugin itself reported it.
    pub(crate) is_reported: bool,
}

/// Why a call returned no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CallError {
    /// The plugin is at fault. Its instance cannot be used again.
    Failed(Failure),
    /// Every instance of the pool is in use, or the state of the plugin has changed meanwhile.
    Busy,
    /// The node's budget did not let the memory grow to this many bytes. The instance is unusable.
    Starved(usize),
}

impl Failure {
    /// The failure of a parked timer that is redriven to a version without timers.
    pub(crate) fn no_timers() -> Self {
        let detail = "the event is that of a timer, but this version has no timers";
        Self::new("no_timers", detail)
    }

    /// The failure of an event or timer whose window no version can finish.
    pub(crate) fn no_version(origins: &[u64]) -> Self {
        let origins = Vec::from_iter(origins.iter().map(u64::to_string)).join(" and ");
        let detail = format!(
            "no available version fits the timers of version {origins}: assign them to the \
             current one with `millrace plugin deploy --adopt-timers`, and redrive the event"
        );
        Self::new("no_fitting_version", detail)
    }

    /// Says that an earlier version has failed, which a fix of the current one does not reach.
    pub(crate) fn in_earlier_version(self, number: u64) -> Self {
        let detail = format!(
            "the window finishes in version {number}: deploy that version with only its failing \
             part fixed, and redrive. {}",
            self.detail
        );
        Self {
            detail: Self::new("", detail).detail,
            ..self
        }
    }

    /// A failure with one of the host's codes. The detail is truncated, since it may contain plugin
    /// output and is stored with each parked event.
    pub(crate) fn new(code: &str, detail: impl Into<String>) -> Self {
        let mut detail = detail.into();
        detail.truncate(detail.floor_char_boundary(DETAIL_BYTES_MAX));
        Self {
            code: code.to_owned(),
            detail,
            may_succeed: false,
            is_shared: false,
            is_reported: false,
        }
    }

    /// The failure that each event of a failed batch gets.
    pub(crate) fn shared(&self) -> Self {
        let detail = format!(
            "not retried individually after too many consecutive failures; its batch failed: {}",
            self.detail
        );
        Self {
            is_shared: true,
            ..Self::new(&self.code, detail)
        }
    }

    /// Heap bytes that it holds.
    pub(crate) fn bytes(&self) -> usize {
        self.code.len() + self.detail.len()
    }

    /// A plugin broke the contract: wrong number of results, bad edits, bad names.
    pub(crate) fn contract(detail: impl Into<String>) -> Self {
        Self::new("plugin_contract", detail)
    }

    /// A failure that the plugin itself reported for an event. An invalid code becomes `rejected`.
    pub(crate) fn of_plugin(failure: contract::Failure) -> Self {
        let (reason, may_succeed) = match failure {
            contract::Failure::Reject(reason) => (reason, false),
            contract::Failure::Retry(reason) => (reason, true),
        };
        Self {
            code: code(&reason.code).to_owned(),
            detail: cut(&reason.detail, DETAIL_BYTES_MAX).to_owned(),
            may_succeed,
            is_shared: false,
            is_reported: true,
        }
    }
}

/// A problem that a plugin reported, truncated to fit into a response. An invalid JSON Pointer
/// would mislead, and is left out.
pub(crate) fn problem(pointer: String, own: &str, detail: &str) -> Problem {
    let is_pointer = pointer.starts_with('/') && pointer.len() <= DETAIL_BYTES_MAX;
    let pointer = if is_pointer { pointer } else { String::new() };
    Problem::new(pointer, code(own), cut(detail, DETAIL_BYTES_MAX))
}

/// The code that a plugin gives; `rejected` if the code is invalid. [`QUEUE_GONE`] is invalid too,
/// because the host drops an event with this code, whatever `on_failure` says.
fn code(text: &str) -> &str {
    let is_code = text.len() <= CODE_BYTES_MAX
        && text != QUEUE_GONE
        && text.starts_with(|first: char| first.is_ascii_lowercase())
        && text
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_');
    if is_code { text } else { "rejected" }
}

/// The name of the missing function that a plugin called, if wasmtime reports one.
fn missing_function(text: &str) -> Option<&str> {
    let (_, name) = text.split_once("unknown import: `")?;
    name.split('`').next()
}

/// The backtrace of an error, innermost function first, if the plugin has function names.
fn functions(error: &Error) -> String {
    let frames = error.downcast_ref::<WasmBacktrace>();
    let frames = frames.map(WasmBacktrace::frames).unwrap_or_default();
    let names = frames.iter().filter_map(FrameInfo::func_name);
    let names: Vec<_> = names
        .map(|name| format!("{:#}", rustc_demangle::demangle(name)))
        .collect();
    if names.is_empty() {
        return String::new();
    }
    format!(", in {}", names.join(", called by "))
}

impl CallError {
    /// Adds what the plugin printed before it failed.
    pub(crate) fn after(self, said: Option<String>) -> Self {
        match (self, said) {
            (Self::Failed(mut failure), Some(said)) => {
                let detail = format!("{}; it printed: {said}", failure.detail);
                cut(&detail, DETAIL_BYTES_MAX).clone_into(&mut failure.detail);
                Self::Failed(failure)
            }
            (same, _) => same,
        }
    }

    /// Classifies a wasmtime error. `memory_refused` distinguishes a failed allocation from other
    /// traps.
    pub(crate) fn sort(error: &Error, memory_refused: bool) -> Self {
        if error.is::<PoolConcurrencyLimitError>() || has_moved(error) {
            return Self::Busy;
        }

        let failed = |code, detail: String| Self::Failed(Failure::new(code, detail));
        if error.is::<TimedOut>() {
            return failed("plugin_timeout", TimedOut.to_string());
        }
        if let Some(denied) = error.downcast_ref::<Denied>() {
            return failed("plugin_denied", denied.to_string());
        }

        let trap = error.downcast_ref::<Trap>();
        if trap == Some(&Trap::OutOfFuel) {
            return failed(
                "plugin_timeout",
                "the plugin exceeded its instruction limit".into(),
            );
        }
        if memory_refused {
            return failed(
                "plugin_out_of_memory",
                "the plugin exceeded its memory limit".into(),
            );
        }
        if let Some(trap) = trap {
            let detail = format!("the plugin trapped: {trap}{}", functions(error));
            return failed("plugin_trap", detail);
        }

        // The type of this error is private to wasmtime.
        let text = format!("{error:#}");
        if text.contains("fuel allocated for hostcalls has been exhausted") {
            return failed(
                "plugin_output_too_large",
                "the plugin exceeded the limit on bytes passed to the host".into(),
            );
        }
        match missing_function(&text) {
            Some(name) if name.starts_with("wasi:cli/exit@") => {
                failed("plugin_exit", "the plugin exited".into())
            }
            Some(name) => {
                let detail =
                    format!("the plugin called {name}, but has no access outside its sandbox");
                failed("plugin_denied", detail)
            }
            None => failed("plugin_contract", text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plugin_cannot_give_the_code_that_drops_an_event() {
        let reason = contract::Reason {
            code: QUEUE_GONE.to_owned(),
            detail: String::new(),
        };
        let failure = Failure::of_plugin(contract::Failure::Reject(reason));
        assert_eq!(failure.code, "rejected");
    }
}
