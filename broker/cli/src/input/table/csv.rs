//! Reads rows from CSV. Cells are text, and the key's column is not part of a value, so its
//! spelling does not affect the version.

mod header;
mod records;

use super::TableOptions;
use super::rows::{Mistake, Rows, find_column, line_at, push_json_string};
use crate::output::count;
use header::Header;
use records::Records;

/// Adds the rows of `text`, and returns notes on what it has ignored.
pub(super) fn read(
    text: &str,
    options: &TableOptions,
    rows: &mut Rows,
) -> Result<Vec<String>, Mistake> {
    let (header, mut records) = header::find(text, options)?;
    let columns = Columns::new(&header, options)?;
    records.first_padded = None;

    let mut value = String::new();
    let mut has_rows = false;
    while records.advance()? {
        check_shape(&records, &header, &columns)?;
        value.clear();
        columns.write_value(&records, &mut value);
        rows.add(records.offset, records.cell(columns.key), &value)?;
        has_rows = true;
    }
    if !has_rows {
        return Err(Mistake::at(header.offset, "it has a header, but no rows"));
    }

    let mut notes = Vec::new();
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
    Ok(notes)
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
            "the row has {}, but the header in line {} has {}; {remedy}",
            count(record.len() as u64, "cell"),
            line_at(record.text, header.offset),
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
    /// Columns that must be empty.
    unnamed: Vec<usize>,
}

impl Columns {
    fn new(header: &Header, options: &TableOptions) -> Result<Self, Mistake> {
        let names = &header.names;
        let (unnamed, mut named): (Vec<usize>, Vec<usize>) =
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

        Ok(Self {
            key: header.key,
            value,
            members,
            unnamed,
        })
    }

    fn write_value(&self, record: &Records<'_>, json: &mut String) {
        if let Some(index) = self.value {
            push_json_string(json, record.cell(index));
            return;
        }

        json.push('{');
        for (index, label) in &self.members {
            if json.len() > 1 {
                json.push(',');
            }
            json.push_str(label);
            push_json_string(json, record.cell(*index));
        }
        json.push('}');
    }
}
