//! Converts fjall's errors to faults.

use std::error::Error;
use std::io;

use millrace_model::Fault;

/// Returns a closure for `map_err` that adds `context`: `.map_err(fault("read a row"))`.
pub(crate) fn fault(context: &'static str) -> impl FnOnce(crate::kv::Error) -> Fault {
    move |error| match io_kind(&error) {
        Some(io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
            Fault::disk_full(context, error)
        }
        Some(io::ErrorKind::UnexpectedEof) => damage(context, CUT_SHORT, &error),
        None if is_malformed(&error) => damage(context, "a file has wrong contents", &error),
        _ => Fault::new(context, error),
    }
}

/// As [`fault`], for opening the database. fjall then reads only files that it has listed, and
/// seeks to their trailers, which fails in a file that is too short.
pub(crate) fn fault_at_open(error: crate::kv::Error) -> Fault {
    const CONTEXT: &str = "open tables";
    match io_kind(&error) {
        Some(io::ErrorKind::InvalidInput) => damage(CONTEXT, CUT_SHORT, &error),
        Some(io::ErrorKind::NotFound) => damage(CONTEXT, "a file is missing", &error),
        _ => fault(CONTEXT)(error),
    }
}

const CUT_SHORT: &str = "a file is empty or cut short";

fn damage(context: &str, cause: &str, error: &crate::kv::Error) -> Fault {
    let reason = format!("the tables are damaged: {cause} ({error})");
    Fault::damage(context, reason)
}

/// The kind of the failed system call behind `error`, if there is one.
fn io_kind(error: &(dyn Error + 'static)) -> Option<io::ErrorKind> {
    match error.downcast_ref::<io::Error>() {
        Some(error) => Some(error.kind()),
        None => io_kind(error.source()?),
    }
}

/// Whether fjall has read bytes that it cannot have written.
#[cfg(not(simulation))]
fn is_malformed(error: &fjall::Error) -> bool {
    use fjall::{Error as E, LsmError as L};
    matches!(
        error,
        E::JournalRecovery(_)
            | E::InvalidVersion(None)
            | E::Decompress(_)
            | E::InvalidTrailer
            | E::InvalidTag(_)
            | E::Unrecoverable
            | E::Storage(
                L::ChecksumMismatch { .. }
                    | L::Decompress(_)
                    | L::InvalidHeader(_)
                    | L::InvalidTag(_)
                    | L::InvalidTrailer
                    | L::InvalidVersion(_)
                    | L::Unrecoverable
                    | L::Utf8(_)
            )
    )
}

#[cfg(simulation)]
fn is_malformed(_: &crate::kv::Error) -> bool {
    false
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

    #[test]
    fn only_the_type_of_an_error_makes_it_damage() {
        let cut_short = io::Error::from(io::ErrorKind::UnexpectedEof);
        assert!(fault("read a row")(cut_short.into()).is_damage());
        assert!(fault("read a row")(fjall::Error::InvalidTrailer).is_damage());

        let no_descriptor = io::Error::from(rustix::io::Errno::MFILE);
        assert!(!fault_at_open(no_descriptor.into()).is_damage());
        assert!(!fault_at_open(io::Error::other("InvalidTrailer").into()).is_damage());
    }
}
