//! What a plan says about a new version of a lookup: counts of rows, and its shape.

use serde::{Serialize, Serializer};

use crate::input::table::{Loss, RowChanges, Shape};
use crate::output::{count, one_line};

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
    /// What a rule for the old version would miss in the new one.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) losses: Vec<Loss>,
    /// The names of the columns of the new version.
    #[serde(skip)]
    pub(super) columns: Vec<String>,
}

/// A table of the project file that the plan begins to use.
#[derive(Debug, Serialize)]
pub(super) struct NewTable {
    pub(super) lookup: String,
    pub(super) shape: Shape,
    /// The signs that its file means something else. They quote cells.
    #[serde(rename = "warning_count", serialize_with = "as_count")]
    pub(super) warnings: Vec<String>,
}

impl NewTable {
    /// Only the text of a plan has cells. Its other forms are posted and stored.
    pub(super) fn lines(&self, has_cells: bool) -> Vec<String> {
        let mut lines = vec![format!("Table {}: {}", self.lookup, self.shape.summary())];
        if has_cells {
            lines.push(format!("  {}", self.shape.first_row()));
            let warnings = self.warnings.iter();
            lines.extend(warnings.map(|text| format!("  warning: {}", one_line(text))));
        } else if !self.warnings.is_empty() {
            let warnings = count(self.warnings.len() as u64, "warning");
            lines.push(format!(
                "  {warnings} about its keys or types: the plan in text has them"
            ));
        }
        lines
    }
}

fn as_count<S: Serializer>(warnings: &[String], serializer: S) -> Result<S::Ok, S::Error> {
    warnings.len().serialize(serializer)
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

    /// Says what the new version lacks of the old one's shape, if anything.
    pub(super) fn reshaping(&self) -> Option<String> {
        let losses = Loss::describe_all(&self.losses);
        (!losses.is_empty()).then(|| format!("the new version of lookup {} {losses}", self.lookup))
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
