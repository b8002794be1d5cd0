//! Reads the rows of a lookup from CSV, JSON or JSON Lines.
//!
//! Files with the same rows give the same [`Table`], however they were saved. A file that could
//! mean two tables is refused.
//!
//! `file` recognizes the format, and `csv` or `json` parses it. `types` converts the cells,
//! `ranges` the address ranges, and `rows` collects and validates the result. `shape` describes its
//! columns, and `doubts` finds likely mistakes.

mod csv;
mod doubts;
mod file;
mod json;
mod ranges;
mod rows;
mod shape;
#[cfg(test)]
mod tests;
mod types;

use std::cmp::Ordering;
use std::path::Path;

use anyhow::{Result, anyhow};
use data_encoding::HEXLOWER;
use encoding_rs::Encoding;
use serde::Serialize;
use serde_json::{Map, Value};
use sha2::{Digest as _, Sha256};

use crate::failure;
use rows::{Mistake, Row, Rows, find_column};
pub(crate) use shape::{Loss, Shape};
pub(crate) use types::{ColumnType, ColumnTypes};

/// How the rows of a file become keys and values.
#[derive(Debug, Clone, Default)]
pub(crate) struct TableOptions {
    /// The column of the keys. In CSV, the default is the first.
    pub(crate) key: Option<String>,
    /// The column of the values. By default, a value is an object of all columns but the key's.
    pub(crate) value: Option<String>,
    /// The delimiter of CSV. By default, it is detected.
    pub(crate) delimiter: Option<char>,
    /// The names of the columns of CSV that has no header.
    pub(crate) columns: Option<Vec<String>>,
    /// By default, the file is UTF-8, or UTF-16 with a byte order mark.
    pub(crate) encoding: Option<&'static Encoding>,
    pub(crate) types: ColumnTypes,
}

/// Finds an encoding by any of its usual names.
pub(crate) fn encoding(name: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(name.as_bytes())
        .ok_or("expected an encoding such as windows-1252, gb18030 or shift_jis")
}

/// At least one row, sorted by key, without duplicates and within the broker's limits.
pub(crate) struct Table {
    rows: Vec<Row>,
    /// The name of the key's column.
    key: Option<String>,
    /// The signs that its file means something else, each with the file's name.
    pub(crate) warnings: Vec<String>,
}

/// How a table differs from an earlier one, in rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub(crate) struct RowChanges {
    pub(crate) added: u64,
    pub(crate) changed: u64,
    pub(crate) removed: u64,
}

impl Table {
    /// Reads a file, or standard input for `-`.
    ///
    /// # Errors
    /// The file is not a valid table. The error names the line and the cause.
    pub(crate) fn read(path: &Path, options: &TableOptions) -> Result<Self> {
        Self::read_into(Rows::default(), path, options)
    }

    /// Like [`Table::read`], but the values must be strings, and no error quotes the file.
    pub(crate) fn read_secret(path: &Path, options: &TableOptions) -> Result<Self> {
        Self::read_into(Rows::secret(), path, options)
    }

    fn read_into(mut rows: Rows, path: &Path, options: &TableOptions) -> Result<Self> {
        let name = file::name(path);
        let is_secret = rows.is_secret;
        let text = file::read(path, options, is_secret)?;
        let explain = |mistake: Mistake| mistake.explain(&name, &text, is_secret);
        if text.trim_start().is_empty() {
            return Err(explain(Mistake::in_file("it is empty")));
        }

        let format = file::format(path, &text, options);
        let read = match format {
            file::Format::Csv => csv::read,
            file::Format::Json => json::read,
            file::Format::JsonLines => json::read_lines,
        };
        read(&text, options, &mut rows).map_err(explain)?;
        let mut table = Self::of(&mut rows, &text).map_err(explain)?;

        if !is_secret {
            if rows.key_type.is_none() {
                let doubt = doubts::about_keys(&table.rows, table.key.as_deref());
                rows.warnings.extend(doubt);
            }
            if matches!(format, file::Format::Csv) {
                rows.warnings
                    .extend(doubts::about_columns(&table.rows, options));
            }
        }
        for note in rows.notes {
            failure::note(&format!("{name}: {note}"));
        }
        let warnings = rows.warnings.iter();
        table.warnings = warnings.map(|text| format!("{name}: {text}")).collect();
        Ok(table)
    }

    /// `text` is the file that the rows come from.
    fn of(rows: &mut Rows, text: &str) -> Result<Self, Mistake> {
        let mut sorted = rows.take_sorted(text)?;
        if rows.key_type == Some(ColumnType::Cidr) {
            sorted = ranges::flatten(&sorted)?.take_sorted("")?;
        }
        Ok(Self {
            rows: sorted,
            key: rows.key.clone(),
            warnings: Vec::new(),
        })
    }

    /// Builds a table that stands in for this one, which was read with `options`. If those have
    /// types, its keys and cells get the types of this table.
    ///
    /// # Errors
    /// As [`Table::from_rows`], or a key or cell does not suit its type.
    pub(crate) fn stand_in(
        &self,
        options: &TableOptions,
        given: Map<String, Value>,
    ) -> Result<Self> {
        if options.types.is_empty() {
            return Self::from_rows(given);
        }
        let typed_names = Vec::from_iter(options.types.keys());
        let type_of =
            |name: &str| Some(options.types[typed_names[find_column(&typed_names, name)?]]);
        let shape = self.shape();
        let convert = |column: &str, cell: &mut Value| {
            let column_type = match type_of(options.value.as_deref().unwrap_or(column)) {
                None if shape.is_text(column) && !cell.is_string() => ColumnType::Text,
                None => return Ok(()),
                Some(column_type) => column_type,
            };
            let json = column_type.convert(&serde_json::value::to_raw_value(cell)?);
            let json = json.map_err(|expected| anyhow!("the cell {cell} must be {expected}"))?;
            *cell = serde_json::from_str(&json)?;
            anyhow::Ok(())
        };

        let explain = |mistake: Mistake| anyhow!("{}", mistake.cause);
        let mut rows = Rows::default();
        rows.key_type = self.key.as_deref().and_then(type_of);
        for (key, mut value) in given {
            match &mut value {
                Value::Object(cells) => cells
                    .iter_mut()
                    .try_for_each(|(name, cell)| convert(name, cell))?,
                cell => convert("", cell)?,
            }
            rows.add(0, &key, &value.to_string()).map_err(explain)?;
        }
        Self::of(&mut rows, "").map_err(explain)
    }

    /// Builds a table from keys and their values.
    ///
    /// # Errors
    /// There are no rows, a key occurs twice, or a limit is exceeded.
    pub(crate) fn from_rows(given: impl IntoIterator<Item = (String, Value)>) -> Result<Self> {
        let explain = |mistake: Mistake| anyhow!("{}", mistake.cause);

        let mut rows = Rows::default();
        for (key, value) in given {
            rows.add(0, &key, &value.to_string()).map_err(explain)?;
        }
        Self::of(&mut rows, "").map_err(explain)
    }

    /// Reads the text of a JSON object of keys and values. Numbers keep their digits.
    ///
    /// # Errors
    /// As [`Table::from_rows`], or a secret is not a string.
    pub(crate) fn from_object(json: &str, is_secret: bool) -> Result<Self> {
        let explain = |mistake: Mistake| anyhow!("{}", mistake.cause);

        let mut rows = Rows::default();
        rows.is_secret = is_secret;
        json::read_object(json, &mut rows).map_err(explain)?;
        Self::of(&mut rows, "").map_err(explain)
    }

    /// Reads the lines that the broker returns.
    ///
    /// # Errors
    /// They are not a valid table.
    pub(crate) fn from_lines(ndjson: &[u8]) -> Result<Self> {
        let text = std::str::from_utf8(ndjson)?;
        let explain = |mistake: Mistake| mistake.explain("the downloaded table", text, false);

        let mut rows = Rows::default();
        json::read_lines(text, &TableOptions::default(), &mut rows).map_err(explain)?;
        Self::of(&mut rows, text).map_err(explain)
    }

    /// Returns the first 64 bits of the SHA-256 of the lines, in hex. Never use it for a secret,
    /// since it would confirm a guess.
    pub(crate) fn version(&self) -> String {
        HEXLOWER.encode(&Sha256::digest(self.to_lines())[..8])
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Never use it for a secret, since it has a row.
    pub(crate) fn shape(&self) -> Shape {
        Shape::of(&self.rows, self.key.clone())
    }

    /// Returns the body of an upload, with the name of the key's column.
    pub(crate) fn to_upload(&self) -> (bytes::Bytes, Option<&str>) {
        (self.to_lines().into(), self.key.as_deref())
    }

    /// Returns its size in the broker, which adds 8 bytes to each row and 10 to the table.
    pub(crate) fn stored_bytes(&self) -> u64 {
        let rows = self.rows.iter();
        let bytes: usize = rows.map(|row| row.key.len() + row.value().len() + 8).sum();
        bytes as u64 + 10
    }

    /// Returns the body of an upload: one `{"key": …, "value": …}` a line.
    pub(crate) fn to_lines(&self) -> Vec<u8> {
        let mut lines = String::new();
        for row in &self.rows {
            lines.push_str(&row.line);
        }
        lines.into_bytes()
    }

    /// Counts the rows that differ from those of `old`.
    pub(crate) fn compare(&self, old: &Self) -> RowChanges {
        let mut changes = RowChanges::default();
        let mut new_rows = self.rows.as_slice();
        let mut old_rows = old.rows.as_slice();

        while let ([new_row, new_rest @ ..], [old_row, old_rest @ ..]) = (new_rows, old_rows) {
            match new_row.key.cmp(&old_row.key) {
                Ordering::Less => {
                    changes.added += 1;
                    new_rows = new_rest;
                }
                Ordering::Greater => {
                    changes.removed += 1;
                    old_rows = old_rest;
                }
                Ordering::Equal => {
                    if new_row.line != old_row.line {
                        changes.changed += 1;
                    }
                    new_rows = new_rest;
                    old_rows = old_rest;
                }
            }
        }

        changes.added += new_rows.len() as u64;
        changes.removed += old_rows.len() as u64;
        changes
    }
}

/// Omits the rows, which may be secret.
impl std::fmt::Debug for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Table({} rows)", self.len())
    }
}
