//! Reads the values that filters need from an event. The filters name properties by their paths,
//! such as `order.total`. Only these paths are read, in one pass over the JSON text.
//!
//! So the rest of the data (a huge number, very deep nesting) cannot hide a value from a filter,
//! and no memory is allocated for it.

mod message;
mod text;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Range;

use crate::event::{Data, Event, media_type};
use crate::filter::condition::Leaf;
use crate::filter::data::text::Text;
use crate::filter::{Filter, Scope};

/// Deepest nesting of objects and arrays that is searched. Deeper values are skipped, but no
/// accepted event has any.
const LEVELS_MAX: usize = 128;

/// The path index of a value that a later member of the same name has replaced.
const REPLACED: usize = usize::MAX;

/// The property paths that a set of filters looks at, sorted and without duplicates.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PropertyPaths {
    /// Paths in the data. The names of a path are joined by dots, so `a.b` stands both for the
    /// member `b` of `a` and for the member `a.b`.
    data: Box<[Box<str>]>,
    /// Names of message attributes.
    message: Box<[Box<str>]>,
}

/// The index of a path, and a value at that path. Arrays give a path several values.
pub(super) type Found<'e> = (usize, Leaf<'e>);

/// The values that one event has at [`PropertyPaths`], in the order of the paths.
#[derive(Clone, Debug)]
pub struct Values<'e> {
    paths: &'e PropertyPaths,
    /// The values in the data, or why there are none.
    data: Result<Vec<Found<'e>>, &'static str>,
    message: Vec<Found<'e>>,
    event: &'e Event,
}

impl PropertyPaths {
    /// The paths that `filters` look at.
    pub fn of<'f>(filters: impl IntoIterator<Item = &'f Filter>) -> Self {
        Self::default().and(filters)
    }

    /// These paths, and those that `filters` look at.
    #[must_use]
    pub fn and<'f>(&self, filters: impl IntoIterator<Item = &'f Filter>) -> Self {
        let mut data = Vec::from_iter(self.data.iter().map(|path| &**path));
        let mut message = Vec::from_iter(self.message.iter().map(|path| &**path));

        for filter in filters {
            for (scope, paths) in [(Scope::Data, &mut data), (Scope::Message, &mut message)] {
                if let Some(policy) = filter.policy(scope) {
                    policy.each_test(&mut |test| paths.push(&*test.place));
                }
            }
        }

        Self {
            data: sorted_unique(data),
            message: sorted_unique(message),
        }
    }

    /// Reads the values at these paths in `event`.
    #[must_use]
    pub fn read<'e>(&'e self, event: &'e Event) -> Values<'e> {
        // Neither the data nor the message attributes are parsed if no filter looks at them.
        let data = if self.data.is_empty() {
            Ok(Vec::new())
        } else {
            read_data(&self.data, event)
        };
        let message = if self.message.is_empty() {
            Vec::new()
        } else {
            message::read(&self.message, event)
        };

        Values {
            paths: self,
            data,
            message,
            event,
        }
    }

    /// The cost of [`PropertyPaths::read`] in steps of a filter's budget, to be charged before the
    /// call.
    #[must_use]
    pub fn read_steps(&self, event: &Event) -> usize {
        if self.data.is_empty() {
            return 0;
        }
        event.data.bytes().len() / 4
    }

    fn of_scope(&self, scope: Scope) -> &[Box<str>] {
        match scope {
            Scope::Message => &self.message,
            Scope::Attributes | Scope::Data => &self.data,
        }
    }
}

fn sorted_unique(mut paths: Vec<&str>) -> Box<[Box<str>]> {
    paths.sort_unstable();
    paths.dedup();
    paths.into_iter().map(Into::into).collect()
}

/// The values at `paths` in an event's data, ordered by path, or why the data cannot be read.
fn read_data<'e>(paths: &'e [Box<str>], event: &'e Event) -> Result<Vec<Found<'e>>, &'static str> {
    let mut reader = Reader {
        paths,
        text: Text::new(json_of(event)?),
        values: Vec::new(),
    };
    reader
        .read_document()
        .ok_or("the data is JSON, but not an object")?;

    let mut values = reader.values;
    values.retain(|(path_index, _)| *path_index != REPLACED);
    values.sort_by_key(|(path_index, _)| *path_index);
    Ok(values)
}

impl<'e> Values<'e> {
    /// Why the data could not be read, if it could not. No filter on data matches such an event.
    #[must_use]
    pub fn read_error(&self) -> Option<&'static str> {
        self.data.as_ref().err().copied()
    }

    /// Whether the event has any message attribute. As in SNS, `exists: false` needs one.
    pub(super) fn has_message_attributes(&self) -> bool {
        !self.message.is_empty() || !self.event.message_attributes().is_empty()
    }

    fn of_scope(&self, scope: Scope) -> &[Found<'e>] {
        match scope {
            Scope::Message => &self.message,
            Scope::Attributes | Scope::Data => self.data.as_deref().unwrap_or_default(),
        }
    }

    /// All values that were read in a scope, each with its path.
    pub(super) fn all(&self, scope: Scope) -> impl Iterator<Item = (&str, &Leaf<'e>)> {
        let paths = self.paths.of_scope(scope);
        let values = self.of_scope(scope).iter();
        values.map(|(path_index, leaf)| (&*paths[*path_index], leaf))
    }

    /// The values at one path, which must be among those that were read in the scope.
    pub(super) fn at(&self, scope: Scope, path: &str) -> &[Found<'e>] {
        let paths = self.paths.of_scope(scope);
        let path_index = paths
            .binary_search_by(|candidate| (**candidate).cmp(path))
            .expect("values are read for the filters that are asked");

        // The values are sorted by path, so those of one path are adjacent.
        let values = self.of_scope(scope);
        let start = values.partition_point(|(index, _)| *index < path_index);
        let count = values[start..].partition_point(|(index, _)| *index == path_index);
        &values[start..start + count]
    }
}

/// The data of an event as JSON text, or why it is not JSON.
fn json_of(event: &Event) -> Result<&[u8], &'static str> {
    match &event.data {
        Data::Json(bytes) => Ok(bytes),
        Data::Binary(bytes)
            if event
                .content_type
                .as_deref()
                .is_some_and(media_type::is_json) =>
        {
            // It came in base64, so it has not been validated yet.
            let json = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
            let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(json).is_ok();
            if !is_json {
                return Err("the content type is JSON, but the data is not well-formed");
            }
            Ok(json)
        }
        Data::None => Err("the event has no data"),
        Data::Text(_) | Data::Binary(_) => {
            Err("the content type of the data is not JSON: publish it as application/json")
        }
    }
}

/// Walks well-formed JSON text, collects the values at `paths`, and skips everything else. Its
/// `read_` methods return `None` if the text is not as expected.
struct Reader<'e> {
    /// Sorted, so the paths that lead through one object are adjacent.
    paths: &'e [Box<str>],
    text: Text<'e>,
    /// The values so far, in the order of the text. Some may have the path index [`REPLACED`].
    values: Vec<Found<'e>>,
}

/// The paths that end at one JSON value or lead through it, as indexes of [`Reader::paths`].
#[derive(Clone, Debug)]
struct Selection {
    /// The path that ends at the value, if there is one.
    exact: Option<usize>,
    /// The paths that continue below the value. All begin with the value's own path and a dot.
    below: Range<usize>,
    /// The length of that common prefix in bytes.
    prefix_len: usize,
}

/// The members of one object that were read, each with the range of [`Reader::values`] that it
/// added. The key is taken from the member's [`Selection`], which identifies its name.
type SeenMembers = BTreeMap<(usize, Option<usize>, usize), Range<usize>>;

impl<'e> Reader<'e> {
    /// Reads the whole text, which must be an object.
    fn read_document(&mut self) -> Option<()> {
        if self.text.peek()? != b'{' {
            return None;
        }

        let all_paths = Selection {
            exact: None,
            below: 0..self.paths.len(),
            prefix_len: 0,
        };
        self.read_value(&all_paths, 0)
    }

    /// Reads the next value, which is inside `level` objects and arrays.
    fn read_value(&mut self, selection: &Selection, level: usize) -> Option<()> {
        match self.text.peek()? {
            b'{' | b'[' if level == LEVELS_MAX => self.text.skip(),
            b'{' if selection.below.is_empty() => self.text.skip(),
            b'{' => self.read_object(selection, level + 1),
            b'[' => self.read_array(selection, level + 1),
            _ => self.read_scalar(selection.exact),
        }
    }

    /// Collects a string, number, boolean or null if a path ends at it, and otherwise skips it.
    fn read_scalar(&mut self, path_index: Option<usize>) -> Option<()> {
        let Some(path_index) = path_index else {
            return self.text.skip();
        };

        let leaf = match self.text.string() {
            Some(string) => Leaf::Text(string.read()?),
            None => Leaf::from_json(self.text.word()?)?,
        };
        self.values.push((path_index, leaf));
        Some(())
    }

    /// Reads an array. Each element has the path of the array itself.
    fn read_array(&mut self, selection: &Selection, level: usize) -> Option<()> {
        self.text.take(b'[')?;
        while self.text.take(b']').is_none() {
            self.read_value(selection, level)?;
            let _ = self.text.take(b',');
        }
        Some(())
    }

    /// Reads the members of an object that a path names, and skips the others.
    fn read_object(&mut self, selection: &Selection, level: usize) -> Option<()> {
        let mut seen = SeenMembers::new();
        self.text.take(b'{')?;
        while self.text.take(b'}').is_none() {
            let name = self.text.string()?.read();
            self.text.take(b':')?;

            match name.and_then(|name| self.select_member(selection, &name)) {
                Some(member) => self.read_member(&member, level, &mut seen)?,
                None => self.text.skip()?,
            }
            let _ = self.text.take(b',');
        }
        Some(())
    }

    /// Reads the value of a member. Of several members with one name the last counts, as for most
    /// readers of JSON.
    fn read_member(
        &mut self,
        member: &Selection,
        level: usize,
        seen: &mut SeenMembers,
    ) -> Option<()> {
        let start = self.values.len();
        self.read_value(member, level)?;
        let added = start..self.values.len();

        // Replaced values are only marked: removing them would shift the ranges in `seen`.
        let name_key = (member.prefix_len, member.exact, member.below.start);
        if let Some(replaced) = seen.insert(name_key, added) {
            for (path_index, _) in &mut self.values[replaced] {
                *path_index = REPLACED;
            }
        }
        Some(())
    }

    /// Narrows the selection of an object to its member `name`; `None` if no path needs the member.
    fn select_member(&self, object: &Selection, name: &str) -> Option<Selection> {
        let paths = &self.paths[object.below.clone()];
        let prefix_len = object.prefix_len;

        // After the object's prefix, a path that ends at the member is exactly `name`.
        let exact = paths.binary_search_by(|path| suffix(path, prefix_len).cmp(name.as_bytes()));

        // The paths that lead through the member continue with `name` and a dot.
        let first_below = paths.partition_point(|path| {
            compare_with_dotted(suffix(path, prefix_len), name) == Ordering::Less
        });
        let below_count = paths[first_below..].partition_point(|path| {
            let after_name = suffix(path, prefix_len).strip_prefix(name.as_bytes());
            after_name.is_some_and(|rest| rest.first() == Some(&b'.'))
        });
        if exact.is_err() && below_count == 0 {
            return None;
        }

        // The searches gave indexes among the object's paths, not among all paths.
        let offset = object.below.start;
        Some(Selection {
            exact: exact.ok().map(|index| offset + index),
            below: offset + first_below..offset + first_below + below_count,
            prefix_len: prefix_len + name.len() + 1,
        })
    }
}

/// The rest of a path after its first `prefix_len` bytes.
fn suffix(path: &str, prefix_len: usize) -> &[u8] {
    &path.as_bytes()[prefix_len..]
}

/// Compares `path` with `name` followed by a dot, without building that text.
fn compare_with_dotted(path: &[u8], name: &str) -> Ordering {
    let common_len = path.len().min(name.len());
    let common_order = path[..common_len].cmp(&name.as_bytes()[..common_len]);
    common_order.then_with(|| match path.get(name.len()..) {
        None => Ordering::Less,
        Some(after_name) => after_name.cmp(b"."),
    })
}
