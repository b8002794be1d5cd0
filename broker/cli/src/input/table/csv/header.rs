//! Finds the delimiter and the header of CSV.

use super::records::Records;
use crate::input::table::TableOptions;
use crate::input::table::rows::{Mistake, find_column, line_at};

/// The delimiters that are detected, with their names.
const DELIMITERS: [(u8, &str); 3] = [(b',', "commas"), (b';', "semicolons"), (b'\t', "tabs")];

/// The most rows above a header.
const TITLE_ROWS_MAX: usize = 20;

/// How many rows may decide between two delimiters that both split the header.
const SAMPLE_ROWS: usize = 100;

const ONE_COLUMN: &str = "the first row has only one column. If it is a title or the only column, \
    name the key's column with --key (`key` in a project file). For a delimiter other than a \
    comma, semicolon or tab, use --delimiter, and for a file without a header, --columns";

const NO_HEADER: &str = "the first row looks like data; if the file has no header, name its \
    columns with --columns (`columns` in a project file), and otherwise the key's with --key";

pub(super) const UNNAMED_FIRST: &str = "the first column has no name; name the key's column with \
    --key (`key` in a project file), or take this one with --key ''";

pub(super) const MAY_BE_DATA: &str = "the first row was read as the header, but it resembles the \
    second; if the file has no header, name its columns with --columns (`columns` in a project \
    file)";

pub(super) struct Header {
    /// Without the spaces around them.
    pub(super) names: Vec<String>,
    /// The index of the key's column.
    pub(super) key: usize,
    pub(super) offset: usize,
    pub(super) has_title: bool,
    /// Whether an option gives the names, because the file has none.
    is_given: bool,
}

impl Header {
    pub(super) fn mistake(&self, cause: impl Into<String>) -> Mistake {
        Mistake::at(self.offset, cause).quoting(&format!("the columns are {:?}", self.names))
    }

    /// Says where the names come from.
    pub(super) fn place(&self, text: &str) -> String {
        if self.is_given {
            return "the list of columns".to_owned();
        }
        format!("the header in line {}", line_at(text, self.offset))
    }

    /// Whether the header looks like data: its key and the record's differ only in digits.
    pub(super) fn is_like(&self, record: &Records<'_>) -> bool {
        let without_digits = |text: &str| text.replace(|next: char| next.is_ascii_digit(), "");
        let name = &self.names[self.key];
        name.contains(|next: char| next.is_ascii_digit())
            && without_digits(name) == without_digits(record.cell(self.key))
    }

    fn named_columns(&self) -> usize {
        self.names.iter().filter(|name| !name.is_empty()).count()
    }
}

/// Returns the header, and a cursor over the records below it.
pub(super) fn find<'t>(
    text: &'t str,
    options: &TableOptions,
) -> Result<(Header, Records<'t>), Mistake> {
    let key = options.key.as_deref();
    let (declared, start) = declared_delimiter(text);

    let delimiter = match (options.delimiter, declared) {
        (Some(given), Some(declared)) if given != declared => {
            let cause = format!("the `sep=` line declares another delimiter than {given:?}");
            return Err(Mistake::at(0, cause));
        }
        (Some(delimiter), _) | (_, Some(delimiter)) => delimiter_byte(delimiter)?,
        (None, None) => match &options.columns {
            Some(names) => delimiter_for(text, names.len()),
            None => detect_delimiter(text, key)?,
        },
    };

    let mut records = Records::new(text, start, delimiter);
    let header = match &options.columns {
        Some(names) => given_header(names, key)?,
        None => read_header(&mut records, key)?,
    };
    Ok((header, records))
}

fn given_header(names: &[String], key: Option<&str>) -> Result<Header, Mistake> {
    let index = key.map_or(Some(0), |key| find_column(names, key));
    Ok(Header {
        names: names.to_vec(),
        key: index.ok_or_else(|| Mistake::in_file("the key is not among the given columns"))?,
        offset: 0,
        has_title: false,
        is_given: true,
    })
}

/// Chooses the delimiter that gives the first row so many cells. sqlite3 writes `|` by default.
fn delimiter_for(text: &str, cell_count: usize) -> u8 {
    let fits = |delimiter: &u8| {
        let mut records = Records::new(text, 0, *delimiter);
        records.advance().is_ok() && records.len() == cell_count
    };
    let mut delimiters = DELIMITERS.into_iter().map(|(byte, _)| byte).chain(*b"|");
    delimiters
        .find(fits)
        // Every delimiter that is not in the row gives one cell.
        .filter(|_| cell_count > 1)
        .unwrap_or_else(|| most_frequent_delimiter(text))
}

/// Reads Excel's first line `sep=;`. Returns its delimiter, and the offset of the next line.
fn declared_delimiter(text: &str) -> (Option<char>, usize) {
    let line = text.split_inclusive('\n').next().unwrap_or_default();
    let declaration = line.trim_end_matches('\n').trim_matches('"');
    let Some((prefix, rest)) = declaration.split_at_checked(4) else {
        return (None, 0);
    };

    // A spreadsheet that saves the line again pads it to the width of the table.
    match rest.chars().next() {
        Some(delimiter)
            if prefix.eq_ignore_ascii_case("sep=") && rest.trim_matches(delimiter).is_empty() =>
        {
            (Some(delimiter), line.len())
        }
        _ => (None, 0),
    }
}

fn delimiter_byte(delimiter: char) -> Result<u8, Mistake> {
    match u8::try_from(delimiter) {
        Ok(byte) if byte.is_ascii() && !matches!(byte, b'"' | b'\n' | b'\r') => Ok(byte),
        _ => Err(Mistake::in_file(
            "the delimiter must be an ASCII character other than a quote or a line break",
        )),
    }
}

fn detect_delimiter(text: &str, key: Option<&str>) -> Result<u8, Mistake> {
    let mut splitting = Vec::new();
    let mut fitting = Vec::new();
    let mut single_column = None;
    for (delimiter, name) in DELIMITERS {
        let mut records = Records::new(text, 0, delimiter);
        let Ok(header) = read_header(&mut records, key) else {
            continue;
        };
        let fits = rows_fit(&mut records, &header);

        // If a delimiter splits only the rows, reading with it reports the first of them.
        if header.names.len() == 1 {
            if single_column.is_none() || !fits {
                single_column = Some(delimiter);
            }
            continue;
        }
        if fits {
            fitting.push(delimiter);
        }
        splitting.push((delimiter, name, header.offset));
    }

    match (&splitting[..], &fitting[..]) {
        ([], _) => Ok(single_column.unwrap_or_else(|| most_frequent_delimiter(text))),
        ([(only, ..)], _) | (_, [only]) => Ok(*only),
        ([(_, first, offset), (_, second, _), ..], _) => Err(Mistake::at(
            *offset,
            format!("the delimiter is ambiguous: {first} or {second}; choose one with --delimiter"),
        )),
    }
}

fn rows_fit(records: &mut Records<'_>, header: &Header) -> bool {
    for _ in 0..SAMPLE_ROWS {
        match records.advance() {
            Ok(true) if records.len() == header.names.len() => {}
            Ok(false) => break,
            _ => return false,
        }
    }
    true
}

/// Chooses the delimiter that gives the most helpful error, if none gives a header.
fn most_frequent_delimiter(text: &str) -> u8 {
    let start = &text[..text.floor_char_boundary(4_096)];
    let frequency = |delimiter: &u8| start.matches(char::from(*delimiter)).count();
    let delimiters = DELIMITERS.into_iter().rev().map(|(delimiter, _)| delimiter);
    delimiters.max_by_key(frequency).unwrap_or(b',')
}

fn read_header(records: &mut Records<'_>, key: Option<&str>) -> Result<Header, Mistake> {
    if !records.advance()? {
        return Err(Mistake::in_file("it has only empty rows"));
    }
    if let Some(key) = key {
        return header_with_key(records, key);
    }

    // Without the key's name, nothing tells a title from a header.
    let mut header = current_row(records);
    if header.names.len() == 2 && header.names[0].is_empty() && header.named_columns() == 1 {
        return Err(records.mistake(UNNAMED_FIRST));
    }
    if header.named_columns() < 2 {
        return Err(records.mistake(ONE_COLUMN));
    }
    let first_named = header.names.iter().position(|name| !name.is_empty());
    header.key = first_named.expect("two columns have names");

    let key_name = &header.names[header.key];
    let is_data = key_name.contains('@') || uuid::Uuid::parse_str(key_name).is_ok();
    if is_data || !key_name.contains(char::is_alphabetic) {
        return Err(records.mistake(NO_HEADER));
    }
    Ok(header)
}

/// Finds the first row that has a cell `key`, from the current record on.
fn header_with_key(records: &mut Records<'_>, key: &str) -> Result<Header, Mistake> {
    let mut titles: Vec<Header> = Vec::new();
    loop {
        let mut row = current_row(records);
        if let Some(index) = find_column(&row.names, key) {
            row.key = index;
            row.has_title = !titles.is_empty();
            check_titles(records.text, &titles, &row)?;
            return Ok(row);
        }

        titles.push(row);
        if titles.len() > TITLE_ROWS_MAX || !records.advance()? {
            let widest = titles.iter().rev().max_by_key(|row| row.named_columns());
            let likely_header = widest.expect("a row has just been added");
            return Err(likely_header.mistake(format!(
                "the header has no column {key:?}; if the file has no header, name its columns \
                 with --columns (`columns` in a project file)"
            )));
        }
    }
}

/// Refuses to skip a row that is as wide as the header, since it may be data.
fn check_titles(text: &str, titles: &[Header], header: &Header) -> Result<(), Mistake> {
    let table_width = header.named_columns().max(2);
    let Some(wide) = titles.iter().find(|row| row.named_columns() >= table_width) else {
        return Ok(());
    };
    Err(wide.mistake(format!(
        "this row has too many cells for a title, but the key's column is named only in line {}; \
         remove the rows above the header",
        line_at(text, header.offset)
    )))
}

fn current_row(records: &Records<'_>) -> Header {
    let names = records
        .cells()
        .into_iter()
        .map(|name| name.trim().to_owned());
    Header {
        names: names.collect(),
        key: 0,
        offset: records.offset,
        has_title: false,
        is_given: false,
    }
}
