//! Reads the values that filters need from an event. A *place* is the path of a property that a
//! filter names. Only these places are read, in one pass over the JSON text.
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

/// The places that a set of filters looks at, sorted and without duplicates.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Places {
    /// Places in the data. The names of a path are joined by dots, so `a.b` stands both for the
    /// member `b` of `a` and for the member `a.b`.
    data: Box<[Box<str>]>,
    /// Names of message attributes.
    message: Box<[Box<str>]>,
}

/// A value, and the index of its place.
pub(super) type Found<'e> = (usize, Leaf<'e>);

/// The values at [`Places`] in one event, in the order of the places.
#[derive(Clone, Debug)]
pub struct Values<'e> {
    places: &'e Places,
    /// The values in the data, or why there are none.
    data: Result<Vec<Found<'e>>, &'static str>,
    message: Vec<Found<'e>>,
    event: &'e Event,
}

impl Places {
    /// The places that `filters` look at.
    pub fn of<'f>(filters: impl IntoIterator<Item = &'f Filter>) -> Self {
        Self::default().and(filters)
    }

    /// These places, and those that `filters` look at.
    #[must_use]
    pub fn and<'f>(&self, filters: impl IntoIterator<Item = &'f Filter>) -> Self {
        let mut data = Vec::from_iter(self.data.iter().map(|place| &**place));
        let mut message = Vec::from_iter(self.message.iter().map(|place| &**place));
        for filter in filters {
            for (scope, places) in [(Scope::Data, &mut data), (Scope::Message, &mut message)] {
                if let Some(policy) = filter.policy(scope) {
                    policy.each_test(&mut |test| places.push(&*test.place));
                }
            }
        }
        Self {
            data: once_each(data),
            message: once_each(message),
        }
    }

    /// Reads the values at these places in `event`.
    #[must_use]
    pub fn read<'e>(&'e self, event: &'e Event) -> Values<'e> {
        Values {
            places: self,
            event,
            // The data is not parsed if no filter looks at it.
            data: match self.data.is_empty() {
                true => Ok(Vec::new()),
                false => read_data(&self.data, event),
            },
            message: match self.message.is_empty() {
                true => Vec::new(),
                false => message::read(&self.message, event),
            },
        }
    }

    /// The steps of [`Places::read`], to be charged before it is called.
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

fn once_each(mut places: Vec<&str>) -> Box<[Box<str>]> {
    places.sort_unstable();
    places.dedup();
    places.into_iter().map(Into::into).collect()
}

fn read_data<'e>(places: &'e [Box<str>], event: &'e Event) -> Result<Vec<Found<'e>>, &'static str> {
    let mut reader = Reader {
        places,
        text: Text::new(json_of(event)?),
        found: Vec::new(),
    };
    reader
        .document()
        .ok_or("the data is JSON, but not an object")?;
    let mut found = reader.found;
    found.retain(|(place, _)| *place < places.len());
    found.sort_by_key(|(place, _)| *place);
    Ok(found)
}

impl<'e> Values<'e> {
    /// Why the data could not be read, if it could not. No filter on data takes such an event.
    #[must_use]
    pub fn unread(&self) -> Option<&'static str> {
        self.data.as_ref().err().copied()
    }

    /// Whether the event has any message attribute. As in SNS, `exists: false` needs one.
    pub(super) fn has_message_attributes(&self) -> bool {
        !self.message.is_empty() || !self.event.message_attributes().is_empty()
    }

    fn found(&self, scope: Scope) -> &[Found<'e>] {
        match scope {
            Scope::Message => &self.message,
            Scope::Attributes | Scope::Data => self.data.as_deref().unwrap_or_default(),
        }
    }

    /// All values at places that the filters named in a scope, with their places.
    pub(super) fn all(&self, scope: Scope) -> impl Iterator<Item = (&str, &Leaf<'e>)> {
        let places = self.places.of_scope(scope);
        let found = self.found(scope).iter();
        found.map(|(place, leaf)| (&*places[*place], leaf))
    }

    /// The values at a place that the filters named in a scope.
    pub(super) fn at(&self, scope: Scope, place: &str) -> &[Found<'e>] {
        let places = self.places.of_scope(scope);
        let known = places.binary_search_by(|own| (**own).cmp(place));
        let index = known.expect("values are read for the filters that are asked");
        let found = self.found(scope);
        let from = found.partition_point(|(place, _)| *place < index);
        let count = found[from..].partition_point(|(place, _)| *place == index);
        &found[from..from + count]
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
            let wrong = "the content type is JSON, but the data is not well-formed";
            is_json.then_some(json).ok_or(wrong)
        }
        Data::None => Err("the event has no data"),
        Data::Text(_) | Data::Binary(_) => {
            Err("the content type of the data is not JSON: publish it as application/json")
        }
    }
}

/// Reads data.
struct Reader<'e> {
    places: &'e [Box<str>],
    text: Text<'e>,
    /// Values with their places. A value that a later member of the same name replaced has the
    /// place [`usize::MAX`].
    found: Vec<(usize, Leaf<'e>)>,
}

/// The places to look for at one JSON value and below it.
#[derive(Clone, Debug)]
struct Wanted {
    /// The value itself stands at this place.
    place: Option<usize>,
    /// Places below: all that begin with the names so far.
    below: Range<usize>,
    /// Length of those names, with the dot behind them.
    used: usize,
}

impl<'e> Reader<'e> {
    /// Reads the whole text; nothing when it is no object.
    fn document(&mut self) -> Option<()> {
        if self.text.peek()? != b'{' {
            return None;
        }
        let all = Wanted {
            place: None,
            below: 0..self.places.len(),
            used: 0,
        };
        self.value(&all, 0)
    }

    fn value(&mut self, wanted: &Wanted, level: usize) -> Option<()> {
        match self.text.peek()? {
            b'{' | b'[' if level == LEVELS_MAX => self.text.skip(),
            b'{' if wanted.below.is_empty() => self.text.skip(),
            b'{' => self.object(wanted, level + 1),
            b'[' => self.array(wanted, level + 1),
            _ => self.scalar(wanted.place),
        }
    }

    fn scalar(&mut self, place: Option<usize>) -> Option<()> {
        let Some(place) = place else {
            return self.text.skip();
        };
        let leaf = match self.text.string() {
            Some(string) => Leaf::Text(string.read()?),
            None => Leaf::from_json(self.text.word()?)?,
        };
        self.found.push((place, leaf));
        Some(())
    }

    fn array(&mut self, wanted: &Wanted, level: usize) -> Option<()> {
        self.text.take(b'[')?;
        while self.text.take(b']').is_none() {
            self.value(wanted, level)?;
            let _ = self.text.take(b',');
        }
        Some(())
    }

    fn object(&mut self, wanted: &Wanted, level: usize) -> Option<()> {
        let mut seen = BTreeMap::new();
        self.text.take(b'{')?;
        while self.text.take(b'}').is_none() {
            let name = self.text.string()?.read();
            self.text.take(b':')?;
            match name.and_then(|name| self.wanted_of(wanted, &name)) {
                Some(member) => self.member(&member, level, &mut seen)?,
                None => self.text.skip()?,
            }
            let _ = self.text.take(b',');
        }
        Some(())
    }

    /// Reads a member that is looked for. Of several of one name the last counts, as for most
    /// readers of JSON.
    fn member(
        &mut self,
        member: &Wanted,
        level: usize,
        seen: &mut BTreeMap<(usize, Option<usize>, usize), Range<usize>>,
    ) -> Option<()> {
        let from = self.found.len();
        self.value(member, level)?;
        let found = from..self.found.len();
        if let Some(before) = seen.insert((member.used, member.place, member.below.start), found) {
            self.found[before]
                .iter_mut()
                .for_each(|(place, _)| *place = usize::MAX);
        }
        Some(())
    }

    /// The part of `wanted` that is inside the member `name` of an object.
    fn wanted_of(&self, wanted: &Wanted, name: &str) -> Option<Wanted> {
        let (places, used) = (&self.places[wanted.below.clone()], wanted.used);
        let place = places.binary_search_by(|place| rest(place, used).cmp(name.as_bytes()));
        let first =
            places.partition_point(|place| with_dot(rest(place, used), name) == Ordering::Less);
        let count = places[first..].partition_point(|place| {
            let below = rest(place, used).strip_prefix(name.as_bytes());
            below.is_some_and(|below| below.first() == Some(&b'.'))
        });
        let start = wanted.below.start;
        let wanted = Wanted {
            place: place.ok().map(|at| start + at),
            below: start + first..start + first + count,
            used: wanted.used + name.len() + 1,
        };
        (wanted.place.is_some() || count > 0).then_some(wanted)
    }
}

/// The rest of a place after its first `used` bytes, which are the path so far.
fn rest(place: &str, used: usize) -> &[u8] {
    &place.as_bytes()[used..]
}

/// Compares `rest` with `name` followed by a dot.
fn with_dot(rest: &[u8], name: &str) -> Ordering {
    let length = rest.len().min(name.len());
    let begins = rest[..length].cmp(&name.as_bytes()[..length]);
    begins.then_with(|| match rest.get(name.len()..) {
        None => Ordering::Less,
        Some(behind) => behind.cmp(b"."),
    })
}
