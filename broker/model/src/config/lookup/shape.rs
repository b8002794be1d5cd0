//! [`TableShape`]: what a table means, as far as its rows show it.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::order::KeyOrder;
use super::table::LookupTable;

/// How many rows are read, spread over the table.
const SAMPLE_ROWS: usize = 1_000;

/// The most columns that are listed.
const COLUMNS_MAX: usize = 100;

/// The key, the order of the keys and the columns of a table, with its first row.
#[derive(Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct TableShape {
    /// The name of the key's column; absent if the upload did not give it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// How a search for a range compares the keys: as `numbers` or as `text`.
    pub key_order: &'static str,
    /// The first 100 columns by name, as found in 1,000 rows.
    pub columns: Vec<Column>,
    /// The lowest key that has a value.
    pub first_key: String,
    /// Its value, as JSON text.
    pub first_value: String,
}

/// A member of a table's values.
#[derive(Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = TableColumn)]
pub struct Column {
    /// Its name; empty for values that are not objects.
    pub name: String,
    /// The types of its cells, apart from `null`: `text`, `number`, `boolean`, `array` or `object`.
    pub types: BTreeSet<&'static str>,
}

impl LookupTable {
    /// Describes a table that is not secret. `key` is the name of the key's column.
    #[must_use]
    pub fn shape(&self, key: Option<String>) -> TableShape {
        let rows = 0..self.row_count();
        let has_value = |row: &usize| self.value(*row) != b"null";
        let first = rows.clone().find(has_value).unwrap_or(0);

        let mut types = BTreeMap::<String, BTreeSet<_>>::new();
        let step = self.row_count().div_ceil(SAMPLE_ROWS).max(1);
        for row in rows.skip(first).step_by(step).filter(has_value) {
            for (name, cell_type) in cell_types(self.value(row)) {
                types.entry(name).or_default().extend(cell_type);
            }
            while types.len() > COLUMNS_MAX {
                types.pop_last();
            }
        }

        let columns = types.into_iter();
        TableShape {
            key,
            key_order: match self.order {
                KeyOrder::Bytes => "text",
                KeyOrder::Numbers => "numbers",
            },
            columns: columns
                .map(|(name, types)| Column { name, types })
                .collect(),
            first_key: String::from_utf8_lossy(self.key(first)).into_owned(),
            first_value: String::from_utf8_lossy(self.value(first)).into_owned(),
        }
    }
}

fn cell_types(value: &[u8]) -> Vec<(String, Option<&'static str>)> {
    let Ok(members) = serde_json::from_slice::<BTreeMap<String, &RawValue>>(value) else {
        return vec![(String::new(), type_of(value))];
    };
    let cells = members.into_iter();
    cells
        .map(|(name, cell)| (name, type_of(cell.get().as_bytes())))
        .collect()
}

fn type_of(json: &[u8]) -> Option<&'static str> {
    match json.first()? {
        b'n' => None,
        b'"' => Some("text"),
        b't' | b'f' => Some("boolean"),
        b'[' => Some("array"),
        b'{' => Some("object"),
        _ => Some("number"),
    }
}
