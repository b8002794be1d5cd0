//! Reads the rows of a lookup from CSV, JSON or JSON Lines.
//!
//! Files with the same rows give the same [`Table`], however they were saved. A file that could
//! mean two tables is refused.

mod csv;
mod file;
mod json;
mod rows;
#[cfg(test)]
mod tests;

use std::cmp::Ordering;
use std::path::Path;

use anyhow::{Result, anyhow};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use serde::Serialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::failure;
use rows::{Mistake, Row, Rows};

/// How the rows of a file become keys and values.
#[derive(Debug, Clone, Default)]
pub(crate) struct TableOptions {
    /// The column of the keys. In CSV, the default is the first.
    pub(crate) key: Option<String>,
    /// The column of the values. By default, a value is an object of all columns but the key's.
    pub(crate) value: Option<String>,
    /// The delimiter of CSV. By default, it is detected.
    pub(crate) delimiter: Option<char>,
}

/// At least one row, sorted by key, without duplicates and within the broker's limits.
pub(crate) struct Table {
    rows: Vec<Row>,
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
        let text = file::read(path, is_secret)?;
        let explain = |mistake: Mistake| mistake.explain(&name, &text, is_secret);

        let mut notes = Vec::new();
        if text.trim_start().is_empty() {
            return Err(explain(Mistake::in_file("it is empty")));
        }
        match file::format(path, &text, options) {
            file::Format::Csv => notes = csv::read(&text, options, &mut rows).map_err(explain)?,
            file::Format::Json => json::read(&text, options, &mut rows).map_err(explain)?,
            file::Format::JsonLines => {
                json::read_lines(&text, options, &mut rows).map_err(explain)?;
            }
        }
        let rows = rows.into_sorted(&text).map_err(explain)?;

        for note in notes {
            failure::note(&format!("{name}: {note}"));
        }
        Ok(Self { rows })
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
        let rows = rows.into_sorted("").map_err(explain)?;
        Ok(Self { rows })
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
        let rows = rows.into_sorted("").map_err(explain)?;
        Ok(Self { rows })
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
        let rows = rows.into_sorted(text).map_err(explain)?;
        Ok(Self { rows })
    }

    /// Returns the first 64 bits of the SHA-256 of the lines, in hex. Never use it for a secret,
    /// since it would confirm a guess.
    pub(crate) fn version(&self) -> String {
        HEXLOWER.encode(&Sha256::digest(self.to_lines())[..8])
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len()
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

impl From<&Table> for Bytes {
    fn from(table: &Table) -> Self {
        table.to_lines().into()
    }
}

/// Omits the rows, which may be secret.
impl std::fmt::Debug for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Table({} rows)", self.len())
    }
}
