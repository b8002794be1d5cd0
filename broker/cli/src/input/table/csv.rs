//! Reads rows from CSV. Cells without a type are text. The key's column is not part of a value, so
//! its spelling does not affect the version.

mod header;
mod records;

use super::TableOptions;
use super::rows::{Mistake, Rows, column_types, find_column, line_at, wrong_cell};
use super::types::{ColumnType, push_json_string};
use crate::output::count;
use header::Header;
use records::Records;

/// Adds the rows of `text`, with notes on what it has ignored.
pub(super) fn read(text: &str, options: &TableOptions, rows: &mut Rows) -> Result<(), Mistake> {
    let (header, mut records) = header::find(text, options)?;
    let columns = Columns::new(&header, options)?;
    rows.key = Some(header.names[columns.key].clone());
    rows.key_type = columns.types[columns.key];
    records.first_padded = None;

    let mut value = String::new();
    let mut row_count = 0;
    let mut has_index = false;
    while records.advance()? {
        check_shape(&records, &header, &columns)?;
        if row_count == 0 && options.columns.is_none() && header.is_like(&records) {
            rows.warnings.push(header::MAY_BE_DATA.to_owned());
        }
        has_index |= check_index(&records, &header, options, row_count)?;

        value.clear();
        columns.write_value(&header, &records, &mut value)?;
        rows.add(records.offset, records.cell(columns.key), &value)?;
        row_count += 1;
    }
    if row_count == 0 {
        return Err(Mistake::at(header.offset, "it has a header, but no rows"));
    }

    let notes = &mut rows.notes;
    if has_index {
        notes.push("ignored the first column, which has no name".to_owned());
    }
    if header.has_title {
        let line = line_at(text, header.offset);
        notes.push(format!(
            "ignored the title above the header, which is in line {line}"
        ));
    }
    if let Some(offset) = records.first_padded {
        let line = line_at(text, offset);
        notes.push(format!(
            "ignored the spaces around cells, first in line {line}; quote a cell to keep them"
        ));
    }
    Ok(())
}

/// Returns whether a record begins with an index such as pandas writes: a cell without a column
/// name. Unless it counts the rows, it may be meant as the key.
fn check_index(
    record: &Records<'_>,
    header: &Header,
    options: &TableOptions,
    earlier_rows: usize,
) -> Result<bool, Mistake> {
    let cell = record.cell(0);
    if !header.names[0].is_empty() || header.key == 0 || cell.is_empty() {
        return Ok(false);
    }

    // R counts from 1.
    let is_count = |number: usize| number == earlier_rows || number == earlier_rows + 1;
    if options.key.is_none() && !cell.parse().is_ok_and(is_count) {
        return Err(record.mistake(header::UNNAMED_FIRST));
    }
    Ok(true)
}

/// Refuses a record that does not fit the header.
fn check_shape(record: &Records<'_>, header: &Header, columns: &Columns) -> Result<(), Mistake> {
    if record.len() != header.names.len() {
        let remedy = if record.len() > header.names.len() {
            "quote cells that contain the delimiter, and name the key's column if the file has a \
             title"
        } else {
            "the row is incomplete, or a cell has a line break without quotes"
        };
        return Err(record.mistake(format!(
            "the row has {}, but {} has {}; {remedy}",
            count(record.len() as u64, "cell"),
            header.place(record.text),
            header.names.len(),
        )));
    }

    for &index in &columns.unnamed {
        if !record.cell(index).is_empty() {
            let line = line_at(record.text, header.offset);
            return Err(record.mistake(format!(
                "column {} has a value, but no name in the header in line {line}",
                index + 1
            )));
        }
    }

    if record.cell(columns.key) == header.names[columns.key] && record.cells() == header.names {
        return Err(record.mistake("the header is repeated; remove this line"));
    }
    Ok(())
}

/// What each column is used for.
struct Columns {
    key: usize,
    value: Option<usize>,
    /// The members of a value that is an object: each column with its `"NAME":`. They are sorted,
    /// so that the order of the columns does not affect the version.
    members: Vec<(usize, String)>,
    types: Vec<Option<ColumnType>>,
    /// Columns that must be empty, since their cells would be lost unnoticed.
    unnamed: Vec<usize>,
}

impl Columns {
    fn new(header: &Header, options: &TableOptions) -> Result<Self, Mistake> {
        let names = &header.names;
        let (mut unnamed, mut named): (Vec<usize>, Vec<usize>) =
            (0..names.len()).partition(|index| names[*index].is_empty());

        named.sort_by_key(|index| &names[*index]);
        for pair in named.windows(2) {
            if names[pair[0]] == names[pair[1]] {
                let cause = format!(
                    "columns {} and {} have the same name",
                    pair[0] + 1,
                    pair[1] + 1
                );
                return Err(header.mistake(cause));
            }
        }

        let mut value = None;
        if let Some(name) = &options.value {
            let missing = || header.mistake(format!("the header has no column {name:?}"));
            value = Some(find_column(names, name).ok_or_else(missing)?);
        }

        let mut members = Vec::new();
        for index in named.into_iter().filter(|index| *index != header.key) {
            let mut label = String::new();
            push_json_string(&mut label, &names[index]);
            label.push(':');
            members.push((index, label));
        }

        let types = column_types(names, Some(header.key), &options.types);
        unnamed.retain(|index| *index > 0 && *index != header.key && value.is_none());
        Ok(Self {
            types: types.map_err(|cause| header.mistake(cause))?,
            key: header.key,
            value,
            members,
            unnamed,
        })
    }

    fn write_value(
        &self,
        header: &Header,
        record: &Records<'_>,
        json: &mut String,
    ) -> Result<(), Mistake> {
        if let Some(index) = self.value {
            return self.write_cell(header, record, index, json);
        }

        json.push('{');
        for (index, label) in &self.members {
            if json.len() > 1 {
                json.push(',');
            }
            json.push_str(label);
            self.write_cell(header, record, *index, json)?;
        }
        json.push('}');
        Ok(())
    }

    fn write_cell(
        &self,
        header: &Header,
        record: &Records<'_>,
        index: usize,
        json: &mut String,
    ) -> Result<(), Mistake> {
        let cell = record.cell(index);
        let Some(column_type) = self.types[index] else {
            push_json_string(json, cell);
            return Ok(());
        };
        let written = column_type.push_cell(json, cell);
        written.map_err(|expected| wrong_cell(record.offset, &header.names[index], cell, expected))
    }
}
