//! Functions that search with regular expressions. The prelude defines the others with them.

use std::ops::Range;

use jaq_core::ValX;
use jaq_core::box_iter::then;
use jaq_core::native::bome;

use super::native::{Call, Function, Outputs};
use crate::regex::{Match, Reads, Regex};
use crate::value::{Error, Value, ValueResult};

pub(super) const FUNCTIONS: &[Function] = &[
    ("test", 2, |call| {
        search(call, Reads::Nothing, |regex, text| {
            regex.matches(text).next().is_some().into()
        })
    }),
    ("_matches", 2, |call| {
        search(call, Reads::AllGroups, matches)
    }),
    ("_captures", 2, |call| {
        search(call, Reads::NamedGroups, |regex, text| {
            regex.matches(text).map(|it| named(&it, text)).collect()
        })
    }),
    ("_gaps", 2, |call| search(call, Reads::Nothing, gaps)),
];

/// `_substitute(replacement; pattern; flags)`, whose last two arguments are variables.
pub(super) const FILTERS: &[Function] = &[("_substitute", 3, |mut call| {
    let mut value = || {
        let (argument, scope) = call.0.pop_fun();
        argument
            .run((scope, Value::Null))
            .flatten()
            .next()
            .unwrap_or_default()
    };
    let (flags, pattern) = (value(), value());
    then(substitute(call, &pattern, &flags), |results| {
        Box::new(results.into_iter().map(|it| Ok(it.into())))
    })
})];

fn compile(call: &Call<'_>, pattern: &Value, flags: &Value, reads: Reads) -> ValueResult<Regex> {
    let flags = match flags {
        Value::Null => "",
        flags => flags.text()?,
    };
    let regex = call.0.data().regexes.get(pattern.text()?, flags, reads);
    regex.map_err(Error::str)
}

fn search(mut call: Call<'_>, reads: Reads, run: fn(&Regex, &str) -> Value) -> Outputs<'_> {
    let (flags, pattern) = (call.0.pop_var(), call.0.pop_var());
    let regex = compile(&call, &pattern, &flags, reads);
    bome(regex.and_then(|regex| Ok(run(&regex, call.1.text()?))))
}

/// The named groups of a match.
fn named(found: &Match<'_>, text: &str) -> Value {
    Value::object(
        found.groups().filter_map(|(name, range)| {
            Some((name?, range.map_or(Value::Null, |it| text[it].into())))
        }),
    )
}

/// The strings around the matches.
fn gaps(regex: &Regex, text: &str) -> Value {
    let ranges = regex.matches(text).map(|it| it.range());
    let mut end = 0;
    let gap = |next: Range<usize>| text[std::mem::replace(&mut end, next.end)..next.start].into();
    ranges
        .chain(std::iter::once(text.len()..text.len()))
        .map(gap)
        .collect()
}

/// The results of `match`.
fn matches(regex: &Regex, text: &str) -> Value {
    // The last position, in bytes and in characters. Counting from it keeps a long text linear.
    let (mut bytes, mut characters) = (0, 0);
    let mut describe = |range: Option<Range<usize>>| {
        let Some(range) = range else {
            let offset = Value::from(-1_isize);
            return [
                ("offset", offset),
                ("length", 0_usize.into()),
                ("string", Value::Null),
            ];
        };
        match range.start < bytes {
            true => characters -= text[range.start..bytes].chars().count(),
            false => characters += text[bytes..range.start].chars().count(),
        }
        bytes = range.start;
        let part = &text[range];
        let length = part.chars().count().into();
        [
            ("offset", characters.into()),
            ("length", length),
            ("string", part.into()),
        ]
    };
    let matches = regex.matches(text).map(|found| {
        let whole = describe(Some(found.range()));
        let groups = found.groups().map(|(name, range)| {
            let is_empty = range.as_ref().is_none_or(Range::is_empty);
            let mut members = describe(range);
            // The order of keys is visible, and this is jq's.
            if is_empty {
                members.swap(1, 2);
            }
            let name = ("name", name.map_or(Value::Null, Value::from));
            Value::object(members.into_iter().chain([name]))
        });
        Value::object(whole.into_iter().chain([("captures", groups.collect())]))
    });
    matches.collect()
}

/// One result for each output of the replacement: the nth uses the nth output for every match.
fn substitute<'a>(
    mut call: Call<'a>,
    pattern: &Value,
    flags: &Value,
) -> ValX<'a, Vec<String>, Value> {
    let (replacement, scope) = call.0.pop_fun();
    let (regex, text) = (
        compile(&call, pattern, flags, Reads::NamedGroups)?,
        call.1.text()?,
    );
    let (mut results, mut end) = (Vec::<String>::new(), 0);
    for found in regex.matches(text) {
        let outputs = replacement.run((scope.clone(), named(&found, text)));
        for (index, output) in outputs.enumerate() {
            results.resize(results.len().max(index + 1), String::new());
            results[index].push_str(&text[end..found.range().start]);
            match output? {
                Value::Null => {}
                output => results[index].push_str(output.text()?),
            }
        }
        end = found.range().end;
    }
    if results.is_empty() {
        return Ok(vec![text.to_owned()]);
    }
    Ok(results.into_iter().map(|it| it + &text[end..]).collect())
}
