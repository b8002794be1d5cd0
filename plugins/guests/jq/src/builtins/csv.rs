//! `fromcsv`: reads CSV text as rows of strings.

use std::cell::RefCell;

use csv_core::{ReadFieldResult, Reader, ReaderBuilder};
use jaq_core::Exn;
use jaq_core::box_iter::then;

use super::native::{Function, Outputs};
use crate::value::{Error, Map, Text, Value, ValueResult};

pub(super) const FUNCTIONS: &[Function] = &[
    ("fromcsv", 0, |call| {
        emit(read_rows(&call.1, Options::default()))
    }),
    ("fromcsv", 1, |mut call| {
        let options = Options::parse(&call.0.pop_var());
        emit(options.and_then(|options| read_rows(&call.1, options)))
    }),
];

thread_local! {
    /// The last reader, with its separator. Building one costs more than reading a small event.
    static LAST_READER: RefCell<Option<(u8, Reader)>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct Options {
    separator: Option<u8>,
    header: Header,
}

/// Where the names of the columns come from.
#[derive(Default)]
enum Header {
    #[default]
    None,
    FirstRow,
    Given(Vec<Text>),
}

impl Options {
    fn parse(value: &Value) -> ValueResult<Self> {
        let Value::Object(members) = value else {
            return Err(value.unexpected("options such as {header: true}"));
        };

        let mut options = Self::default();
        for (name, option) in members.items() {
            match name.as_str() {
                "separator" => options.separator = Some(parse_separator(option)?),
                "header" => options.header = parse_header(option)?,
                other => {
                    return Err(Error::str(format!(
                        "fromcsv has the options header and separator, but not {other}"
                    )));
                }
            }
        }
        Ok(options)
    }
}

fn parse_separator(option: &Value) -> ValueResult<u8> {
    match option.text()?.as_bytes() {
        [separator] if !b"\"\r\n".contains(separator) => Ok(*separator),
        _ => Err(option.unexpected("one ASCII character as the separator")),
    }
}

fn parse_header(option: &Value) -> ValueResult<Header> {
    match option {
        Value::Bool(false) => Ok(Header::None),
        Value::Bool(true) => Ok(Header::FirstRow),
        Value::Array(names) => {
            let names = names.items().iter().map(|name| name.text().map(Text::from));
            names.collect::<ValueResult<_>>().map(Header::Given)
        }
        _ => Err(option.unexpected("a boolean or an array of names as the header")),
    }
}

fn emit<'a>(rows: ValueResult<Vec<Value>>) -> Outputs<'a> {
    then(rows.map_err(Exn::from), |rows| {
        Box::new(rows.into_iter().map(Ok))
    })
}

fn read_rows(input: &Value, options: Options) -> ValueResult<Vec<Value>> {
    let separator = options.separator.unwrap_or(b',');
    let mut reader = match LAST_READER.take() {
        Some((last_separator, reader)) if last_separator == separator => reader,
        _ => ReaderBuilder::new().delimiter(separator).build(),
    };
    reader.reset();
    let records = read_records(&mut reader, input.text()?);
    LAST_READER.set(Some((separator, reader)));

    let mut records = records?.into_iter();
    let names = match options.header {
        Header::None => return Ok(records.map(Record::into_array).collect()),
        Header::FirstRow => records.next().map(|first| first.cells).unwrap_or_default(),
        Header::Given(names) => names,
    };
    records.map(|record| record.into_object(&names)).collect()
}

struct Record {
    /// The line on which it ends, from 1.
    line: u64,
    cells: Vec<Text>,
}

impl Record {
    fn into_array(self) -> Value {
        self.cells.into_iter().map(Value::String).collect()
    }

    fn into_object(self, names: &[Text]) -> ValueResult {
        if self.cells.len() != names.len() {
            return Err(Error::str(format!(
                "line {} of the CSV has {} cells, but the header has {}",
                self.line,
                self.cells.len(),
                names.len()
            )));
        }

        let mut object = Map::default();
        for (name, cell) in names.iter().zip(self.cells) {
            if object.insert(name.clone(), Value::String(cell)).is_some() {
                let name = Value::String(name.clone());
                return Err(name.unexpected("each name only once in the CSV header"));
            }
        }
        Ok(object.into())
    }
}

fn read_records(reader: &mut Reader, text: &str) -> ValueResult<Vec<Record>> {
    // The reader accepts a quote that is never closed. With a final line break, that is the only
    // way for a record to remain unfinished.
    let terminated = [text, "\n"].concat();
    let mut rest = terminated.as_bytes();
    let mut buffer = vec![0; rest.len()];
    let mut records = Vec::new();
    let mut cells = Vec::new();

    while !rest.is_empty() {
        let (result, read, written) = reader.read_field(rest, &mut buffer);
        let (consumed, unread) = rest.split_at(read);
        rest = unread;

        let ReadFieldResult::Field { record_end } = result else {
            if written == 0 {
                break;
            }
            let line = reader.line() - count_line_breaks(&buffer[..written]);
            return Err(Error::str(format!(
                "the quote on line {line} of the CSV is never closed"
            )));
        };

        // Only ASCII characters were removed, so the cell is still UTF-8.
        cells.push(
            String::from_utf8_lossy(&buffer[..written])
                .into_owned()
                .into(),
        );
        if record_end {
            let terminator = &consumed[read.saturating_sub(1)..];
            let line = reader.line() - count_line_breaks(terminator);
            let cells = std::mem::take(&mut cells);
            records.push(Record { line, cells });
        }
    }
    Ok(records)
}

fn count_line_breaks(bytes: &[u8]) -> u64 {
    bytes.iter().filter(|byte| **byte == b'\n').count() as u64
}
