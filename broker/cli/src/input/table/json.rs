//! Reads rows from JSON: one object of keys and values, or objects in an array or in lines.
//!
//! Values are never parsed, so numbers keep their digits.

use std::fmt;

use serde::Deserialize;
use serde::de::{MapAccess, Visitor};
use serde_json::Deserializer;
use serde_json::value::RawValue;

use super::TableOptions;
use super::rows::{Mistake, Rows, find_column, push_json_string};
use crate::input::json_error;
use crate::output::compact;

const NEEDS_KEY: &str = "name the member that holds the key with --key (`key` in a project file)";

/// Reads any of the three forms.
pub(super) fn read(text: &str, options: &TableOptions, rows: &mut Rows) -> Result<(), Mistake> {
    let reader = Reader { text, options };
    let values = reader.top_level_values()?;

    // A single object is a row only if it has a row's members.
    if let [only] = values[..]
        && only.get().starts_with('{')
        && options.key.is_none()
    {
        let members = reader.members(only)?;
        if members.exported_row().is_none() {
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
    let reader = Reader { text, options };
    reader.add_rows(&reader.top_level_values()?, rows)
}

/// Reads one object of keys and values.
pub(super) fn read_object(text: &str, rows: &mut Rows) -> Result<(), Mistake> {
    let options = &TableOptions::default();
    let reader = Reader { text, options };
    for object in reader.top_level_values()? {
        reader.add_map(&reader.members(object)?, rows)?;
    }
    Ok(())
}

struct Reader<'t> {
    text: &'t str,
    options: &'t TableOptions,
}

impl<'t> Reader<'t> {
    fn top_level_values(&self) -> Result<Vec<&'t RawValue>, Mistake> {
        if self.options.delimiter.is_some() {
            return Err(Mistake::in_file("it is JSON, which has no delimiter"));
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
            let selected = match &self.options.value {
                Some(name) => {
                    let columns = self.members(value)?;
                    columns.values[self.column(value, &columns, name)?]
                }
                None => value,
            };
            rows.add(offset, key, &normalized(selected))?;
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

        let order = self.sorted_order(row, &members)?;
        let value = match value_index {
            Some(index) => normalized(members.values[index]),
            None => members.object_without(key_index, &order),
        };
        rows.add(offset, &self.key(members.values[key_index])?, &value)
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

    fn object_without(&self, key_index: usize, order: &[usize]) -> String {
        let mut object = String::from("{");
        for &index in order {
            if index == key_index {
                continue;
            }
            if object.len() > 1 {
                object.push(',');
            }
            push_json_string(&mut object, &self.names[index]);
            object.push(':');
            object.push_str(&normalized(self.values[index]));
        }
        object.push('}');
        object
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
