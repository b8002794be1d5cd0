//! What a plan says about a new version of a lookup: counts of rows, and never a row.

use serde::Serialize;

use crate::input::table::RowChanges;
use crate::output::count;

/// A smaller table can lose half of its rows without an objection.
const SHRUNK_ROWS_MIN: u64 = 10;

/// The replacement of one version of a lookup.
#[derive(Debug, Serialize)]
pub(super) struct TableChange {
    /// The name, after the account unless that is the client's own.
    pub(super) lookup: String,
    pub(super) from: String,
    pub(super) to: String,
    pub(super) is_secret: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rows_before: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rows_after: Option<u64>,
    /// `None` for a secret, and without the permission to read the rows.
    #[serde(flatten)]
    pub(super) rows: Option<RowChanges>,
}

impl TableChange {
    pub(super) fn line(&self) -> String {
        let Self {
            lookup, from, to, ..
        } = self;
        if self.is_secret {
            return format!(
                "Secret lookup {lookup}: {from} -> {to}. A new key gives other pseudonyms."
            );
        }

        let mut line = format!("Lookup {lookup}: {from} -> {to}");
        if let Some((before, after)) = self.rows_before.zip(self.rows_after) {
            line += &format!(", from {before} to {}", count(after, "row"));
        }
        match &self.rows {
            Some(RowChanges {
                added,
                changed,
                removed,
            }) => {
                format!("{line}: {added} added, {changed} changed, {removed} removed.")
            }
            None => format!("{line}. Comparing the rows needs `lookup:use`."),
        }
    }

    /// Says so if at least half of the rows vanish, as in a truncated export.
    pub(super) fn shrinkage(&self) -> Option<String> {
        let before = self.rows_before?;
        let removed = match &self.rows {
            Some(rows) => rows.removed,
            None => before.saturating_sub(self.rows_after?),
        };

        let is_shrunk = !self.is_secret && before >= SHRUNK_ROWS_MIN && removed * 2 >= before;
        is_shrunk.then(|| {
            format!(
                "lookup {} would lose {removed} of its {before} rows",
                self.lookup
            )
        })
    }
}
