//! Converts fjall's errors to faults.

use millrace_model::Fault;

/// The words that identify an error of fjall as data corruption.
const DAMAGE: [&str; 6] = [
    "ChecksumMismatch",
    "Decompress",
    "InvalidHeader",
    "InvalidTag",
    "InvalidTrailer",
    "Unrecoverable",
];

/// Returns a closure for `map_err` that adds `context`: `.map_err(fault("read a row"))`.
pub(crate) fn fault(context: &'static str) -> impl FnOnce(crate::kv::Error) -> Fault {
    move |error| {
        let message = error.to_string();
        let is_damage = DAMAGE.iter().any(|word| message.contains(word));
        if is_damage {
            Fault::damage(context, format_args!("the tables are damaged: {message}"))
        } else {
            Fault::new(context, message)
        }
    }
}
