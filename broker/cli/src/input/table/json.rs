//! Reads rows from JSON: one object of keys and values, or objects in an array or in lines.
//!
//! Values are never parsed, so numbers keep their digits.

use std::cell::Cell;
use std::fmt;

use serde::Deserialize;
use serde::de::{MapAccess, Visitor};
use serde_json::Deserializer;
use serde_json::value::RawValue;

use super::TableOptions;
use super::rows::{Mistake, Rows, column_types, find_column, wrong_cell};
use super::types::{ColumnType, push_json_string};
use crate::input::json_error;
use crate::output::compact;

const NEEDS_KEY: &str = "name the member that holds the key with --key (`key` in a project file)";

/// Reads any of the three forms.
pub(super) fn read(text: &str, options: &TableOptions, rows: &mut Rows) -> Result<(), Mistake> {
    let reader = Reader::new(text, options);
    let values = reader.top_level_values()?;

    // A single object is a row only if it has a row's members.
    if let [only] = values[..]
        && only.get().starts_with('{')
        && options.key.is_none()
    {
        let members = reader.members(only)?;
        if members.exported_row().is_none() {
            rows.warnings
                .extend(members.other_meaning().map(str::to_owned));
            return reader.add_map(&members, rows);
        }
    }
    reader.add_rows(&values, rows)
}

/// Reads objects in an array or in lines.
pub(super) fn read_lines(
    text: &str,
    options: &TableOptions,
    rows: &mut Rows,
) -> Result<(), Mistake> {
    let reader = Reader::new(text, options);
    reader.add_rows(&reader.top_level_values()?, rows)
}

/// Reads one object of keys and values.
pub(super) fn read_object(text: &str, rows: &mut Rows) -> Result<(), Mistake> {
    let options = &TableOptions::default();
    let reader = Reader::new(text, options);
    for object in reader.top_level_values()? {
        reader.add_map(&reader.members(object)?, rows)?;
    }
    Ok(())
}

struct Reader<'t> {
    text: &'t str,
    options: &'t TableOptions,
    has_rows: Cell<bool>,
}

impl<'t> Reader<'t> {
    fn new(text: &'t str, options: &'t TableOptions) -> Self {
        Self {
            text,
            options,
            has_rows: Cell::new(false),
        }
    }

    fn top_level_values(&self) -> Result<Vec<&'t RawValue>, Mistake> {
        if self.options.delimiter.is_some() {
            return Err(Mistake::in_file("it is JSON, which has no delimiter"));
        }
        if self.options.columns.is_some() {
            return Err(Mistake::in_file("it is JSON, which names its own columns"));
        }

        let mut values = Vec::new();
        for value in Deserializer::from_str(self.text).into_iter() {
            match value {
                Ok(value) => values.push(value),
                // Errors of syntax name a place, and quote nothing.
                Err(error) => {
                    let cause = json_error::explain(self.text, &error);
                    return Err(Mistake::in_file(format!("it is not JSON: {cause}")));
                }
            }
        }
        Ok(values)
    }

    /// Adds each member of an object as a row.
    fn add_map(&self, members: &Members<'t>, rows: &mut Rows) -> Result<(), Mistake> {
        for (key, &value) in members.names.iter().zip(&members.values) {
            let offset = self.offset(value);
            if self.options.value.is_none() && self.options.types.is_empty() {
                rows.add(offset, key, &normalized(value))?;
                continue;
            }

            let columns = self.members(value)?;
            let types = self.types(value, &columns, None)?;
            let json = match &self.options.value {
                Some(name) => self.cell(&columns, &types, self.column(value, &columns, name)?)?,
                None => self.object(&columns, &types, self.sorted_order(value, &columns)?)?,
            };
            rows.add(offset, key, &json)?;
        }
        Ok(())
    }

    fn add_rows(&self, values: &[&'t RawValue], rows: &mut Rows) -> Result<(), Mistake> {
        for &value in values {
            if !value.get().starts_with('[') {
                self.add_row(value, rows)?;
                continue;
            }
            let items: Vec<&RawValue> = self.parse(value)?;
            for item in items {
                self.add_row(item, rows)?;
            }
        }
        Ok(())
    }

    fn add_row(&self, row: &'t RawValue, rows: &mut Rows) -> Result<(), Mistake> {
        let offset = self.offset(row);
        let members = self.members(row)?;

        let (key_index, mut value_index) = match &self.options.key {
            Some(name) => (self.column(row, &members, name)?, None),
            None => match members.exported_row() {
                Some((key_index, value_index)) => (key_index, Some(value_index)),
                None => return Err(Mistake::at(offset, NEEDS_KEY).quoting(&members.listed())),
            },
        };
        if let Some(name) = &self.options.value {
            value_index = Some(self.column(row, &members, name)?);
        }

        let types = self.types(row, &members, Some(key_index))?;
        rows.key_type = types[key_index];
        if rows.key.is_none() && self.options.key.is_some() {
            rows.key = Some(members.names[key_index].clone());
        }

        let mut order = self.sorted_order(row, &members)?;
        order.retain(|index| *index != key_index);
        let value = match value_index {
            Some(index) => self.cell(&members, &types, index)?,
            None => self.object(&members, &types, order)?,
        };
        rows.add(offset, &self.key(members.values[key_index])?, &value)
    }

    /// Returns the type of each member. Only the first row must have all typed ones, so that a
    /// mistyped name is noticed.
    fn types(
        &self,
        row: &RawValue,
        members: &Members<'_>,
        key: Option<usize>,
    ) -> Result<Vec<Option<ColumnType>>, Mistake> {
        let mut types = self.options.types.clone();
        if self.has_rows.replace(true) {
            types.retain(|name, _| find_column(&members.names, name).is_some());
        }
        column_types(&members.names, key, &types)
            .map_err(|cause| Mistake::at(self.offset(row), cause).quoting(&members.listed()))
    }

    fn cell(
        &self,
        members: &Members<'_>,
        types: &[Option<ColumnType>],
        index: usize,
    ) -> Result<String, Mistake> {
        let value = members.values[index];
        let Some(column_type) = types[index] else {
            return Ok(normalized(value));
        };
        column_type.convert(value).map_err(|expected| {
            let cell = value.get().trim_matches('"');
            wrong_cell(self.offset(value), &members.names[index], cell, expected)
        })
    }

    /// Writes the members at these indexes as an object.
    fn object(
        &self,
        members: &Members<'_>,
        types: &[Option<ColumnType>],
        indexes: Vec<usize>,
    ) -> Result<String, Mistake> {
        let mut object = String::from("{");
        for index in indexes {
            if object.len() > 1 {
                object.push(',');
            }
            push_json_string(&mut object, &members.names[index]);
            object.push(':');
            object.push_str(&self.cell(members, types, index)?);
        }
        object.push('}');
        Ok(object)
    }

    /// Returns the indexes of the members, sorted by name.
    fn sorted_order(&self, row: &RawValue, members: &Members<'_>) -> Result<Vec<usize>, Mistake> {
        let names = &members.names;
        let mut order = Vec::from_iter(0..names.len());
        order.sort_by(|left, right| names[*left].cmp(&names[*right]));

        for pair in order.windows(2) {
            if names[pair[0]] == names[pair[1]] {
                let mistake = Mistake::at(self.offset(row), "two members have the same name");
                return Err(mistake.quoting(&members.listed()));
            }
        }
        Ok(order)
    }

    fn key(&self, json: &'t RawValue) -> Result<String, Mistake> {
        match json.get().as_bytes() {
            [b'"', ..] => self.parse(json),
            [b'-' | b'0'..=b'9', ..] => Ok(json.get().to_owned()),
            _ => {
                let mistake = Mistake::at(self.offset(json), "a key must be a string or a number");
                Err(mistake.quoting(json.get()))
            }
        }
    }

    fn column(&self, row: &RawValue, members: &Members<'_>, name: &str) -> Result<usize, Mistake> {
        find_column(&members.names, name).ok_or_else(|| {
            let cause = format!("the object has no member {name:?}");
            Mistake::at(self.offset(row), cause).quoting(&members.listed())
        })
    }

    fn members(&self, object: &'t RawValue) -> Result<Members<'t>, Mistake> {
        if !object.get().starts_with('{') {
            let mistake = Mistake::at(self.offset(object), "a row must be a JSON object");
            return Err(mistake.quoting(object.get()));
        }
        self.parse(object)
    }

    /// Parses JSON whose syntax and type have been checked.
    fn parse<T: Deserialize<'t>>(&self, json: &'t RawValue) -> Result<T, Mistake> {
        serde_json::from_str(json.get()).map_err(|error| {
            let cause = "a name or key is not valid Unicode";
            Mistake::at(self.offset(json), cause).quoting(&error.to_string())
        })
    }

    fn offset(&self, part: &RawValue) -> usize {
        part.get().as_ptr().addr() - self.text.as_ptr().addr()
    }
}

/// Removes what differs between programs that write the same value: white space, and optional
/// escapes such as `\u00fc`.
fn normalized(value: &RawValue) -> String {
    let json = compact(value.get());
    if !json.contains('\\') {
        return json;
    }

    let mut normal = String::with_capacity(json.len());
    let mut rest = json.as_str();
    while let Some(quote) = rest.find('"') {
        let mut strings = Deserializer::from_str(&rest[quote..]).into_iter::<String>();
        // Half a surrogate pair has no other form.
        let Some(Ok(string)) = strings.next() else {
            break;
        };
        normal.push_str(&rest[..quote]);
        push_json_string(&mut normal, &string);
        rest = &rest[quote + strings.byte_offset()..];
    }
    normal + rest
}

/// The members of an object, including the duplicates that a map would hide.
#[derive(Default)]
struct Members<'t> {
    names: Vec<String>,
    values: Vec<&'t RawValue>,
}

impl Members<'_> {
    /// Returns the indexes of the key and the value, if the object is a line of `lookup export`.
    fn exported_row(&self) -> Option<(usize, usize)> {
        let [first, second] = &self.names[..] else {
            return None;
        };
        match (first.as_str(), second.as_str()) {
            ("key", "value") => Some((0, 1)),
            ("value", "key") => Some((1, 0)),
            _ => None,
        }
    }

    /// Recognizes the exports that are one object, but not a map from keys to values.
    fn other_meaning(&self) -> Option<&'static str> {
        let mut starts = self.values.iter().map(|value| {
            let text = value.get();
            compact(&text[..text.floor_char_boundary(32)])
        });
        let starts = Vec::from_iter(starts.by_ref().take(100));

        if starts.iter().all(|start| start.starts_with("{\"0\":")) {
            return Some(
                "each member was read as a row, but they look like columns; with pandas, export \
                 with `orient=\"records\"`",
            );
        }
        let lists = starts
            .iter()
            .filter(|start| start.starts_with("[{"))
            .count();
        let containers = starts.iter().filter(|start| start.starts_with(['[', '{']));
        (lists == 1 && containers.count() < starts.len()).then_some(
            "each member was read as a row, but one of them looks like the list of rows; keep \
             only that list, and name its key with --key",
        )
    }

    fn listed(&self) -> String {
        format!("its members are {:?}", self.names)
    }
}

impl<'t> Deserialize<'t> for Members<'t> {
    fn deserialize<D: serde::Deserializer<'t>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'t> Visitor<'t> for Members<'t> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'t>>(mut self, mut object: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = object.next_entry()? {
            self.names.push(name);
            self.values.push(value);
        }
        Ok(self)
    }
}
