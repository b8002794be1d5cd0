//! [`Failure`]: why a plugin failed on an event.

use millrace_model::Problem;
use wasmtime::{Error, FrameInfo, PoolConcurrencyLimitError, Trap, WasmBacktrace};

use crate::limits::Limits;
use crate::runtime::allowance::{Allowance, Phase};
use crate::runtime::contract;
use crate::runtime::engine::STACK_BYTES_MAX;
use crate::runtime::guest::{SKIPPED_PAGES_MAX, TimedOut, cut};
use crate::runtime::lookups::Denied;
use crate::runtime::state::has_moved;

/// Longest code of a failure, in bytes.
const CODE_BYTES_MAX: usize = 64;

/// Longest detail of a failure, in bytes.
pub(crate) const DETAIL_BYTES_MAX: usize = 1024;

/// Longest list of functions in the failure of a limit, in bytes. What the plugin printed follows.
const FUNCTIONS_BYTES_MAX: usize = 600;

const TIMEOUT: &str = "plugin_timeout";
const OUT_OF_MEMORY: &str = "plugin_out_of_memory";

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
    /// Whether a new instance timed out without the whole allowance for setup, so that this event
    /// may not be at fault.
    pub(crate) lacked_setup: bool,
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

/// The call that failed.
#[derive(Clone, Copy)]
pub(crate) struct FailedCall<'c> {
    pub(crate) phase: Phase,
    pub(crate) allowance: Allowance,
    pub(crate) limits: &'c Limits,
    /// Distinguishes a failed allocation from other traps.
    pub(crate) memory_refused: bool,
}

impl Failure {
    /// Whether the call exceeded its time or its fuel.
    pub(crate) fn is_timeout(&self) -> bool {
        !self.is_reported && self.code == TIMEOUT
    }

    /// Whether the call exceeded its memory.
    pub(crate) fn is_out_of_memory(&self) -> bool {
        !self.is_reported && self.code == OUT_OF_MEMORY
    }

    /// Returns true if the host stopped the call at its time, fuel or memory limit.
    pub(crate) fn is_unending(&self) -> bool {
        !self.is_reported && is_limit(&self.code)
    }

    /// Marks the timeout of a new instance that did not get the whole allowance for setup.
    pub(crate) fn without_setup(self) -> Self {
        let detail = format!(
            "{}; it lacked the allowance for setup, which recent endless calls have used up",
            self.detail
        );
        Self {
            lacked_setup: true,
            ..Self::new(&self.code, detail)
        }
    }

    /// Returns true if other events may have caused this failure.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.is_shared || self.lacked_setup
    }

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
            lacked_setup: false,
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
            lacked_setup: false,
            is_reported: true,
        }
    }
}

/// Returns true for the error codes of the time, fuel and memory limits.
pub(crate) fn is_limit(code: &str) -> bool {
    [TIMEOUT, OUT_OF_MEMORY].contains(&code)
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

/// The code and the description of the limit that ended a call, if one did.
fn exceeded_limit(error: &Error, call: FailedCall<'_>) -> Option<(&'static str, String)> {
    let Allowance { time, fuel } = call.allowance;
    match error.downcast_ref::<TimedOut>() {
        Some(TimedOut::Running) => {
            return Some((TIMEOUT, format!("time limit of {} ms", time.as_millis())));
        }
        Some(TimedOut::Skipping) => {
            let limit = format!("limit of {SKIPPED_PAGES_MAX} skipped pages of expired values");
            return Some((TIMEOUT, limit));
        }
        None => {}
    }

    let trap = error.downcast_ref::<Trap>();
    if trap == Some(&Trap::OutOfFuel) {
        return Some((TIMEOUT, format!("instruction limit of {fuel}")));
    }
    if call.memory_refused {
        let limit = format!("memory limit of {}", size(call.limits.memory_bytes_max));
        return Some((OUT_OF_MEMORY, limit));
    }

    if trap == Some(&Trap::HostcallFuelExhausted) {
        let bytes = size(call.limits.output_bytes_max);
        let limit = format!("limit of {bytes} on bytes passed to the host");
        return Some(("plugin_output_too_large", limit));
    }
    None
}

fn size(bytes: usize) -> String {
    if bytes.is_multiple_of(1 << 20) {
        format!("{} MiB", bytes >> 20)
    } else {
        format!("{bytes} bytes")
    }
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

    /// Classifies a wasmtime error.
    pub(crate) fn sort(error: &Error, call: FailedCall<'_>) -> Self {
        if error.is::<PoolConcurrencyLimitError>() || has_moved(error) {
            return Self::Busy;
        }

        let failed = |code, detail: String| Self::Failed(Failure::new(code, detail));
        if let Some(denied) = error.downcast_ref::<Denied>() {
            return failed("plugin_denied", denied.to_string());
        }
        if let Some((code, limit)) = exceeded_limit(error, call) {
            let functions = functions(error);
            let detail = format!(
                "the plugin exceeded its {limit} during {}{}",
                call.phase,
                cut(&functions, FUNCTIONS_BYTES_MAX)
            );
            return failed(code, detail);
        }

        if let Some(trap) = error.downcast_ref::<Trap>() {
            let limit = match trap {
                Trap::StackOverflow => {
                    format!(" ({} KiB) during {}", STACK_BYTES_MAX >> 10, call.phase)
                }
                _ => String::new(),
            };
            let detail = format!("the plugin trapped: {trap}{limit}{}", functions(error));
            return failed("plugin_trap", detail);
        }

        let text = format!("{error:#}");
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
