//! The functions with which jaq defines `match`, `capture`, `split` and `sub`.

use std::rc::Rc;

use jaq_core::native::bome;
use regex_lite::{Captures, Regex};

use super::native::{Call, Function, Outputs};
use crate::context::Regexes;
use crate::value::{Error, Value, ValueResult};

/// Most compiled patterns that are kept for later events.
const CACHED_MAX: usize = 32;

pub(super) const FUNCTIONS: &[Function] = &[
    ("test", 2, |call| {
        search(call, |it| it.regex.is_match(it.text).into())
    }),
    ("matches", 2, |call| {
        search(call, |it| it.parts(true, false))
    }),
    ("split_", 2, |call| search(call, |it| it.parts(false, true))),
    ("split_matches", 2, |call| {
        search(call, |it| it.parts(true, true))
    }),
];

struct Search<'a> {
    text: &'a str,
    regex: Rc<Regex>,
    flags: &'a str,
}

fn search(mut call: Call<'_>, run: fn(Search<'_>) -> Value) -> Outputs<'_> {
    let (flags, pattern) = (call.0.pop_var(), call.0.pop_var());
    let prepare = || {
        let flags = if flags == Value::Null {
            ""
        } else {
            flags.text()?
        };
        Ok(Search {
            text: call.1.text()?,
            regex: compile(call.0.data().regexes, &pattern, flags)?,
            flags,
        })
    };
    bome(prepare().map(run))
}

fn compile(cache: &Regexes, pattern: &Value, flags: &str) -> ValueResult<Rc<Regex>> {
    let mut source = String::new();
    for flag in flags.chars() {
        source.push_str(match flag {
            'i' => "(?i)",
            'x' => "(?x)",
            'm' | 'p' => "(?s)",
            'g' | 'n' | 's' => "",
            _ => {
                return Err(Error::str(format!(
                    "the regex flag {flag} is not supported"
                )));
            }
        });
    }
    source.push_str(pattern.text()?);
    let mut cache = cache.borrow_mut();
    if let Some(regex) = cache.iter().find(|regex| regex.as_str() == source) {
        return Ok(Rc::clone(regex));
    }
    let invalid = |error| Error::str(format!("invalid regex {pattern}: {error}"));
    let regex = Rc::new(Regex::new(&source).map_err(invalid)?);
    cache.truncate(CACHED_MAX - 1);
    cache.push(Rc::clone(&regex));
    Ok(regex)
}

impl Search<'_> {
    /// The matches, each an array of its groups, and the strings around them, in order.
    fn parts(&self, with_matches: bool, with_gaps: bool) -> Value {
        let count = if self.flags.contains('g') {
            usize::MAX
        } else {
            1
        };
        let keeps_empty = !self.flags.contains('n');
        let found = self.regex.captures_iter(self.text);
        let found = found.filter_map(|groups| Some((groups.get(0)?.range(), groups)));
        let found = found.filter(|(range, _)| keeps_empty || !range.is_empty());
        let mut parts = Vec::new();
        // The end of the previous match, in bytes and in characters.
        let (mut end, mut characters) = (0, 0);
        for (range, groups) in found.take(count) {
            if with_gaps {
                parts.push(self.text[end..range.start].into());
            }
            if with_matches {
                characters += self.text[end..range.start].chars().count();
                parts.push(self.groups(&groups, range.start, characters));
                characters += self.text[range.clone()].chars().count();
            }
            end = range.end;
        }
        if with_gaps {
            parts.push(self.text[end..].into());
        }
        parts.into()
    }

    /// Describes the groups of a match that begins after `start` bytes, or `offset` characters.
    fn groups(&self, groups: &Captures<'_>, start: usize, offset: usize) -> Value {
        let named = groups.iter().zip(self.regex.capture_names()).enumerate();
        let described = named.map(|(index, (group, name))| {
            let at = group.map(|it| offset + self.text[start..it.start()].chars().count());
            let text = group.map(|it| it.as_str());
            let members = [
                ("offset", at.map_or((-1_isize).into(), Value::from)),
                ("length", text.map_or(0, |it| it.chars().count()).into()),
                ("string", text.map_or(Value::Null, Value::from)),
                ("name", name.map_or(Value::Null, Value::from)),
            ];
            // The whole match has no name.
            Value::object(members.into_iter().take(if index == 0 { 3 } else { 4 }))
        });
        described.collect()
    }
}
