//! Splits CSV into records, and refuses the broken quotes that the `csv` crate would accept.

use csv::{Reader, ReaderBuilder, StringRecord};

use crate::input::table::rows::Mistake;

const UNCLOSED: &str = "a quote is not closed; the file may have been cut";
const TEXT_AFTER_QUOTE: &str =
    "a quote is not closed, or text follows it; write a quote inside a quoted cell twice";
const SPACE_BEFORE_QUOTE: &str = "a space precedes an opening quote; remove it";

/// A cursor over the records that are not empty.
pub(super) struct Records<'t> {
    /// The whole file.
    pub(super) text: &'t str,
    /// Where the current record begins in `text`.
    pub(super) offset: usize,
    /// The offset of the first record that had spaces around an unquoted cell.
    pub(super) first_padded: Option<usize>,
    /// Where `reader` began in `text`.
    start: usize,
    reader: Reader<&'t [u8]>,
    delimiter: u8,
    /// The current record as it is written.
    source: &'t str,
    record: StringRecord,
}

impl<'t> Records<'t> {
    pub(super) fn new(text: &'t str, start: usize, delimiter: u8) -> Self {
        let mut builder = ReaderBuilder::new();
        builder
            .has_headers(false)
            .flexible(true)
            .delimiter(delimiter);
        Self {
            text,
            offset: start,
            first_padded: None,
            start,
            reader: builder.from_reader(&text.as_bytes()[start..]),
            delimiter,
            source: "",
            record: StringRecord::new(),
        }
    }

    /// Moves to the next record. Returns `false` at the end.
    pub(super) fn advance(&mut self) -> Result<bool, Mistake> {
        loop {
            let mut begin = self.position();
            let has_record = self.reader.read_record(&mut self.record);
            if !has_record.map_err(|_| Mistake::at(begin, "it is not valid CSV"))? {
                return Ok(false);
            }

            // The reader skips empty lines as a part of the following record.
            while self.text.as_bytes().get(begin) == Some(&b'\n') {
                begin += 1;
            }
            self.offset = begin;
            self.source = &self.text[begin..self.position()];

            self.check_cells()?;
            if !self.record.as_slice().is_empty() {
                return Ok(true);
            }
        }
    }

    fn position(&self) -> usize {
        let consumed = usize::try_from(self.reader.position().byte());
        self.start + consumed.expect("the text is in memory")
    }

    /// Compares each cell with its source, and removes the spaces around the unquoted ones.
    fn check_cells(&mut self) -> Result<(), Mistake> {
        let mut padded_cells = Vec::new();
        let mut position = 0;
        for index in 0..self.record.len() {
            let cell = &self.record[index];
            let source = &self.source.as_bytes()[position..];

            if let [b'"', ..] = source {
                let length = quoted_length(source, self.delimiter);
                position += length.map_err(|cause| self.mistake_at(position, cause))? + 1;
                continue;
            }
            if has_padding(cell) {
                if cell.trim_start().starts_with('"') {
                    return Err(self.mistake_at(position, SPACE_BEFORE_QUOTE));
                }
                padded_cells.push(index);
            }
            position += cell.len() + 1;
        }

        if !padded_cells.is_empty() {
            self.trim(&padded_cells);
        }
        Ok(())
    }

    /// Trims the cells at these ascending indexes.
    fn trim(&mut self, mut indexes: &[usize]) {
        let mut trimmed = StringRecord::with_capacity(self.source.len(), self.record.len());
        for (index, mut cell) in self.record.iter().enumerate() {
            if indexes.first() == Some(&index) {
                cell = cell.trim();
                indexes = &indexes[1..];
            }
            trimmed.push_field(cell);
        }

        if !trimmed.as_slice().is_empty() {
            self.first_padded.get_or_insert(self.offset);
        }
        self.record = trimmed;
    }

    pub(super) fn len(&self) -> usize {
        self.record.len()
    }

    pub(super) fn cell(&self, index: usize) -> &str {
        &self.record[index]
    }

    pub(super) fn cells(&self) -> Vec<&str> {
        self.record.iter().collect()
    }

    /// Describes a mistake in the current record.
    pub(super) fn mistake(&self, cause: impl Into<String>) -> Mistake {
        self.mistake_at(0, cause)
    }

    fn mistake_at(&self, position: usize, cause: impl Into<String>) -> Mistake {
        let line = self.source[position..].lines().next().unwrap_or_default();
        Mistake::at(self.offset + position, cause).quoting(line)
    }
}

/// Returns the length of the quoted cell at the start of `source`, with its quotes.
fn quoted_length(source: &[u8], delimiter: u8) -> Result<usize, &'static str> {
    let mut position = 1;
    while position < source.len() {
        position += 1;
        if source[position - 1] != b'"' {
            continue;
        }
        match source.get(position) {
            Some(b'"') => position += 1,
            None | Some(b'\n') => return Ok(position),
            Some(byte) if *byte == delimiter => return Ok(position),
            Some(_) => return Err(TEXT_AFTER_QUOTE),
        }
    }
    Err(UNCLOSED)
}

fn has_padding(cell: &str) -> bool {
    // Most cells begin and end with visible ASCII, and `trim` is slow without optimization.
    match cell.as_bytes() {
        [] | [b'!'..=b'~'] | [b'!'..=b'~', .., b'!'..=b'~'] => false,
        _ => cell.trim().len() < cell.len(),
    }
}
