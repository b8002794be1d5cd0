//! Converts fjall's errors to faults.

use std::error::Error;
use std::io;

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
        } else if is_disk_full(&error) {
            Fault::disk_full(context, message)
        } else {
            Fault::new(context, message)
        }
    }
}

fn is_disk_full(error: &(dyn Error + 'static)) -> bool {
    match error.downcast_ref::<io::Error>() {
        Some(error) => error.kind() == io::ErrorKind::StorageFull,
        None => error.source().is_some_and(is_disk_full),
    }
}

#[cfg(all(test, not(simulation)))]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_distinguished_from_other_failures() {
        let fault_of = |kind| fault("write tables")(io::Error::new(kind, "failed").into());
        assert!(fault_of(io::ErrorKind::StorageFull).is_disk_full());
        assert!(!fault_of(io::ErrorKind::PermissionDenied).is_disk_full());
    }
}
