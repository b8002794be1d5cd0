//! Collects the rows of any format, and checks what the broker would refuse.

use anyhow::anyhow;

use super::types::{
    ColumnType, ColumnTypes, address_range, grouping_warning, plain_decimal, push_json_string,
};
use crate::output;

/// The broker's limits.
pub(super) const TABLE_BYTES_MAX: usize = 64 << 20;
const SECRET_BYTES_MAX: usize = 64 << 10;
const KEY_BYTES_MAX: usize = 256;
const VALUE_BYTES_MAX: usize = 64 << 10;

/// The most characters of a file that an error quotes.
const EXCERPT_CHARS_MAX: usize = 200;

/// Why a file is not a table.
pub(super) struct Mistake {
    /// The place in the text, in bytes.
    offset: Option<usize>,
    /// Never has content of the file, so that it can be shown for a secret.
    pub(super) cause: String,
    excerpt: Option<String>,
}

impl Mistake {
    pub(super) fn at(offset: usize, cause: impl Into<String>) -> Self {
        Self {
            offset: Some(offset),
            ..Self::in_file(cause)
        }
    }

    pub(super) fn in_file(cause: impl Into<String>) -> Self {
        Self {
            offset: None,
            cause: cause.into(),
            excerpt: None,
        }
    }

    /// Adds a line that has content of the file. It is omitted for a secret.
    pub(super) fn quoting(mut self, excerpt: &str) -> Self {
        let mut shortened: String = excerpt.chars().take(EXCERPT_CHARS_MAX).collect();
        if shortened.len() < excerpt.len() {
            shortened.push('…');
        }
        self.excerpt = Some(output::one_line(&shortened));
        self
    }

    /// Builds the error for the file `name`, whose content is `text`.
    pub(super) fn explain(self, name: &str, text: &str, is_secret: bool) -> anyhow::Error {
        let place = match self.offset {
            Some(offset) => format!("{name}, line {}", line_at(text, offset)),
            None => name.to_owned(),
        };
        match self.excerpt {
            Some(excerpt) if !is_secret => anyhow!("{place}: {}\n  {excerpt}", self.cause),
            _ => anyhow!("{place}: {}", self.cause),
        }
    }
}

/// Returns the number of the line that has the byte at `offset`, counted from 1.
pub(super) fn line_at(text: &str, offset: usize) -> usize {
    text[..offset].matches('\n').count() + 1
}

pub(super) struct Row {
    pub(super) key: String,
    /// The row as it is uploaded, with its line feed.
    pub(super) line: String,
    /// Where the row begins in the file.
    offset: usize,
    /// Where the value begins in `line`.
    value_start: usize,
}

impl Row {
    /// The value as compact JSON.
    pub(super) fn value(&self) -> &str {
        &self.line[self.value_start..self.line.len() - "}\n".len()]
    }
}

/// Rows in the order of their file.
#[derive(Default)]
pub(super) struct Rows {
    pub(super) is_secret: bool,
    /// The name of the key's column, and its type.
    pub(super) key: Option<String>,
    pub(super) key_type: Option<ColumnType>,
    /// What was ignored, and what may be a mistake.
    pub(super) notes: Vec<String>,
    pub(super) warnings: Vec<String>,
    has_grouped_key: bool,
    rows: Vec<Row>,
    bytes: usize,
}

impl Rows {
    pub(super) fn secret() -> Self {
        Self {
            is_secret: true,
            ..Self::default()
        }
    }

    /// Adds the row that begins at `offset`. `value` is compact JSON.
    pub(super) fn add(&mut self, offset: usize, key: &str, value: &str) -> Result<(), Mistake> {
        let normalized = match self.key_type {
            Some(ColumnType::Number) => Some(plain_decimal(key.trim())),
            Some(ColumnType::Cidr) => Some(address_range(key.trim())),
            _ => None,
        };
        let normalized = normalized.transpose().map_err(|expected| {
            let mistake = Mistake::at(offset, format!("the key must be {expected}"));
            mistake.quoting(&format!("the key is {key:?}"))
        })?;
        if self.key_type == Some(ColumnType::Number) && !self.is_secret && !self.has_grouped_key {
            let doubt = grouping_warning(key.trim());
            self.has_grouped_key = doubt.is_some();
            self.warnings.extend(doubt);
        }
        let key = normalized.as_deref().unwrap_or(key);

        let mut line = String::with_capacity(key.len() + value.len() + 20);
        line.push_str("{\"key\":");
        push_json_string(&mut line, key);
        line.push_str(",\"value\":");
        let value_start = line.len();
        line.push_str(value);
        line.push_str("}\n");
        self.bytes += line.len();

        if let Some(cause) = self.objection(key, value) {
            return Err(Mistake::at(offset, cause));
        }
        let key = key.to_owned();
        self.rows.push(Row {
            key,
            line,
            offset,
            value_start,
        });
        Ok(())
    }

    fn objection(&self, key: &str, value: &str) -> Option<&'static str> {
        if key.is_empty() {
            Some("the key is empty")
        } else if key.len() > KEY_BYTES_MAX {
            Some("the key is longer than 256 bytes")
        } else if value.len() > VALUE_BYTES_MAX {
            Some("the value is larger than 64 KiB")
        } else if self.bytes > TABLE_BYTES_MAX {
            Some("the rows exceed a table's limit of 64 MiB as JSON Lines; remove columns or rows")
        } else if !self.is_secret {
            None
        } else if self.bytes > SECRET_BYTES_MAX {
            Some("the rows exceed a secret lookup's limit of 64 KiB")
        } else if value == "\"\"" {
            Some("the secret is empty")
        } else if !value.starts_with('"') {
            Some(
                "a secret must be a string; if the rows have columns, name its column with --value",
            )
        } else {
            None
        }
    }

    /// Removes the rows, sorted by key. `text` is the file that their offsets refer to.
    pub(super) fn take_sorted(&mut self, text: &str) -> Result<Vec<Row>, Mistake> {
        if self.rows.is_empty() {
            return Err(Mistake::in_file("it has no rows"));
        }

        // The sort is stable, so the first of two equal keys is the earlier one in the file.
        self.rows.sort_by(|left, right| left.key.cmp(&right.key));

        // A join often repeats a row.
        let row_count = self.rows.len();
        self.rows
            .dedup_by(|later, earlier| later.line == earlier.line);
        if self.rows.len() < row_count {
            let repeats = output::count((row_count - self.rows.len()) as u64, "row");
            let note = format!("ignored {repeats} with the key and the value of an earlier one");
            self.notes.push(note);
        }

        let mut rest = self.rows.as_slice();
        while let [first, second, ..] = rest {
            if first.key == second.key {
                let cause = if text.is_empty() {
                    "a key occurs twice".to_owned()
                } else {
                    let line = line_at(text, first.offset);
                    format!("duplicate key: line {line} has the same key, and another value")
                };
                let excerpt = format!("the key is {:?}", first.key);
                return Err(Mistake::at(second.offset, cause).quoting(&excerpt));
            }
            rest = &rest[1..];
        }
        Ok(std::mem::take(&mut self.rows))
    }
}

/// Finds the column that an option names. Its case and the spaces around it count only if they tell
/// two columns apart.
pub(super) fn find_column<N: AsRef<str>>(names: &[N], wanted: &str) -> Option<usize> {
    if let Some(exact) = names.iter().position(|name| name.as_ref() == wanted) {
        return Some(exact);
    }

    let wanted = wanted.trim().to_lowercase();
    let is_similar = |index: &usize| names[*index].as_ref().trim().to_lowercase() == wanted;
    let mut similar = (0..names.len()).filter(is_similar);
    match (similar.next(), similar.next()) {
        (Some(only), None) => Some(only),
        _ => None,
    }
}

/// Returns the type of each of these columns, if it has one. `key` is the index of the key's.
///
/// # Errors
/// A type is for no column, or does not suit its column.
pub(super) fn column_types<N: AsRef<str>>(
    names: &[N],
    key: Option<usize>,
    types: &ColumnTypes,
) -> Result<Vec<Option<ColumnType>>, String> {
    let mut by_index = vec![None; names.len()];
    for (name, column_type) in types {
        let Some(index) = find_column(names, name) else {
            return Err(format!(
                "there is no column {name:?}, for which a type is given"
            ));
        };
        match (column_type, Some(index) == key) {
            (ColumnType::Cidr, false) => return Err("only the key can be `cidr`".to_owned()),
            (ColumnType::Boolean, true) => return Err("a key cannot be `boolean`".to_owned()),
            _ => by_index[index] = Some(*column_type),
        }
    }
    Ok(by_index)
}

/// The mistake of a cell that does not have its column's type.
pub(super) fn wrong_cell(offset: usize, column: &str, cell: &str, expected: &str) -> Mistake {
    let mistake = Mistake::at(
        offset,
        format!("a cell of a typed column must be {expected}"),
    );
    mistake.quoting(&format!("{column} is {cell:?}"))
}
