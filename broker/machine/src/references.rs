//! Finds the payloads that a row refers to, for code that copies payloads but cannot decode rows.

use millrace_model::{Fault, PayloadRef};

use crate::messaging::outbox::OutboxRow;
use crate::messaging::parked::ParkedRow;
use crate::queue::{AckedEntry, Entry};
use crate::storage::keys::{self, row_kinds};
use crate::topic::EventRow;

/// Calls `$each` with the payloads of `$value`, a row of the given type.
macro_rules! visit {
    (NoPayload, $value:ident, $each:ident) => {
        ()
    };
    (EventRow, $value:ident, $each:ident) => {
        EventRow::decode($value)?.payloads().for_each($each)
    };
    ($row:ident, $value:ident, $each:ident) => {
        $each($row::decode($value)?.payload)
    };
}

/// Defines [`references`], with one match arm for each kind in the table of `row_kinds!`.
macro_rules! define {
    ($($section:ident {
        $($(#[$doc:meta])* $kind:ident = $tag:literal, $row:ident $(, $moves:ident)?;)*
    })*) => {
        /// Calls `each` with every payload that a row refers to. Every reference that a
        /// [`crate::Machine`] counts with [`millrace_model::Tables::retain`] is in exactly one row.
        ///
        /// # Errors
        /// A [`Fault`] when the row is damaged.
        pub fn references(
            key: &[u8],
            value: &[u8],
            each: &mut dyn FnMut(PayloadRef),
        ) -> Result<(), Fault> {
            match key.first() {
                $($(Some(&keys::$kind) => visit!($row, value, each),)*)*
                _ => {}
            }
            Ok(())
        }
    };
}

row_kinds!(define);
