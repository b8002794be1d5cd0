//! Validates an event's attributes against CloudEvents 1.0, for all content modes.

use crate::event::{
    Attribute, DEDUPLICATION_ID, DELIVER_AT, EXPIRY_TIME, Event, PRIORITY, media_type, message,
};
use crate::limit;
use crate::problem::{self, Problem};

/// Names that an extension cannot have.
const RESERVED: [&str; 9] = [
    "specversion",
    "id",
    "source",
    "type",
    "subject",
    "time",
    "datacontenttype",
    "dataschema",
    "data",
];

impl Event {
    /// Validates the attributes. Pointers refer to the event's JSON form (`/source`).
    ///
    /// Codes: `missing_attribute` (required, and absent or empty), `invalid_attribute` (name or
    /// value), `attribute_too_large`, `too_many_attributes`, `duplicate_attribute`, `out_of_range`.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        self.check_required(&mut problems);
        self.check_optional(&mut problems);
        self.check_extensions(&mut problems);
        problems
    }

    fn check_required(&self, problems: &mut Vec<Problem>) {
        let required = [
            ("id", &self.id),
            ("source", &self.source),
            ("type", &self.kind),
        ];
        for (name, value) in required {
            if value.is_empty() {
                problems.push(missing(name));
            } else {
                check_text(name, value, problems);
            }
        }
        check_with(
            "source",
            Some(&self.source),
            is_uri_reference,
            URI,
            problems,
        );
    }

    fn check_optional(&self, problems: &mut Vec<Problem>) {
        let optional = [
            ("subject", &self.subject),
            ("time", &self.time),
            ("datacontenttype", &self.content_type),
            ("dataschema", &self.schema),
        ];
        for (name, value) in optional {
            match value {
                Some(value) if value.is_empty() => {
                    problems.push(invalid(name, "must not be empty; omit it instead"));
                }
                Some(value) => check_text(name, value, problems),
                None => {}
            }
        }

        let time = self.time.as_deref();
        let schema = self.schema.as_deref();
        let content_type = self.content_type.as_deref();
        check_with("time", time, is_rfc_3339, TIME, problems);
        check_with(
            "datacontenttype",
            content_type,
            media_type::is_valid,
            MEDIA_TYPE,
            problems,
        );
        check_with("dataschema", schema, is_uri_reference, URI, problems);
    }

    fn check_extensions(&self, problems: &mut Vec<Problem>) {
        if self.extension_count() > limit::EXTENSIONS_MAX {
            problems.push(too_many());
            return;
        }
        for (index, (name, value)) in self.extensions.iter().enumerate() {
            if !is_extension_name(name) {
                problems.push(bad_name(name));
            }
            if self.extensions[..index]
                .iter()
                .any(|(other, _)| other == name)
            {
                problems.push(duplicate(name));
            }
            if let Attribute::Text(text) = value {
                check_text(name, text, problems);
            }
        }
        self.check_routing_key(problems);
        self.check_options(problems);
    }

    /// Checks the delivery options of the event: [`Event::deliver_at`], [`Event::expires_at`],
    /// [`Event::priority`] and [`Event::deduplication_id`].
    fn check_options(&self, problems: &mut Vec<Problem>) {
        if self.extension(DELIVER_AT).is_some() && self.deliver_at().is_none() {
            problems.push(invalid(DELIVER_AT, TIME));
        }
        if self.extension(EXPIRY_TIME).is_some() && self.expires_at().is_none() {
            problems.push(invalid(EXPIRY_TIME, TIME));
        }
        if self.extension(PRIORITY).is_some() && self.priority().is_none() {
            let detail = format!("must be an integer from 0 to {}", limit::PRIORITY_MAX);
            problems.push(Problem::new(pointer(PRIORITY), "out_of_range", detail));
        }

        let bytes_max = limit::DEDUPLICATION_ID_BYTES_MAX;
        let id = self.deduplication_id();
        if id.is_some_and(|id| !(1..=bytes_max).contains(&id.len())) {
            let detail = format!("must be 1 to {bytes_max} bytes long");
            problems.push(invalid(DEDUPLICATION_ID, &detail));
        }
    }

    /// Key filters bound their work by the length of the key.
    fn check_routing_key(&self, problems: &mut Vec<Problem>) {
        let key = self.extension("routingkey").map(Attribute::text);
        let bytes_max = limit::FILTER_TERM_BYTES_MAX;
        if key.is_some_and(|key| key.len() > bytes_max) {
            let detail = format!("must be at most {bytes_max} bytes");
            problems.push(Problem::new("/routingkey", "attribute_too_large", detail));
        }
    }
}

const URI: &str = "must be a URI reference, without spaces";
const TIME: &str = "must be an RFC 3339 time, such as 2026-01-31T12:00:00Z";
const MEDIA_TYPE: &str = "must be a media type such as application/json";

/// Applies `check` to the attribute `name`, if it is present. An empty value has already been
/// reported.
fn check_with(
    name: &str,
    value: Option<&str>,
    check: fn(&str) -> bool,
    detail: &str,
    problems: &mut Vec<Problem>,
) {
    if value.is_some_and(|value| !value.is_empty() && !check(value)) {
        problems.push(invalid(name, detail));
    }
}

fn check_text(name: &str, text: &str, problems: &mut Vec<Problem>) {
    let bytes_max = match name {
        // These extensions hold parts of a message, and may be as large as the whole message.
        message::ATTRIBUTES | message::TEXTS => limit::STORED_EVENT_BYTES_MAX,
        _ => limit::ATTRIBUTE_BYTES_MAX,
    };
    if text.len() > bytes_max {
        let detail = format!(
            "must be at most {bytes_max} bytes, got {}: large values belong in the data",
            text.len()
        );
        problems.push(Problem::new(pointer(name), "attribute_too_large", detail));
    }

    if !is_plain(text) {
        let detail = "must not contain control characters or Unicode noncharacters";
        problems.push(invalid(name, detail));
    }
}

fn is_plain(text: &str) -> bool {
    text.bytes().all(|byte| (0x20..0x7f).contains(&byte)) || text.chars().all(is_attribute_char)
}

/// Whether an extension may have this name and this text.
#[must_use]
pub fn is_extension(name: &str, text: &str) -> bool {
    is_extension_name(name) && text.len() <= limit::ATTRIBUTE_BYTES_MAX && is_plain(text)
}

/// Whether the CloudEvents type String allows this character.
#[must_use]
pub fn is_attribute_char(character: char) -> bool {
    let code = u32::from(character);
    let noncharacter = (0xfdd0..=0xfdef).contains(&code) || code & 0xfffe == 0xfffe;
    !character.is_control() && !noncharacter
}

/// Whether this is a valid name for a core attribute or an extension.
#[must_use]
pub fn is_attribute_name(name: &str) -> bool {
    is_extension_name(name) || (RESERVED.contains(&name) && name != "data")
}

/// Lower-case letters and digits. CloudEvents advises 20 characters, but up to 64 are accepted,
/// since some producers exceed that.
fn is_extension_name(name: &str) -> bool {
    (1..=limit::EXTENSION_NAME_BYTES_MAX).contains(&name.len())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
        && !RESERVED.contains(&name)
}

/// Only rejects white space. The structure of a URI is left to the consumer.
fn is_uri_reference(text: &str) -> bool {
    !text
        .chars()
        .any(|character| character.is_whitespace() || character.is_control())
}

/// `date "T" time [fraction] offset`, with a date that exists. Leap seconds and any number of
/// fractional digits are accepted, as in RFC 3339.
fn is_rfc_3339(text: &str) -> bool {
    let bytes = text.as_bytes();
    let Some((moment, rest)) = bytes.split_at_checked(19) else {
        return false;
    };
    let separators = [(4, b'-'), (7, b'-'), (13, b':'), (16, b':')];
    let shaped = separators.iter().all(|(at, byte)| moment[*at] == *byte)
        && moment[10].eq_ignore_ascii_case(&b'T');
    shaped && is_date(moment) && is_time_of_day(moment) && is_offset(after_fraction(rest))
}

fn is_date(moment: &[u8]) -> bool {
    let (Some(century), Some(year)) = (two_digits(moment, 0), two_digits(moment, 2)) else {
        return false;
    };
    let (Some(month), Some(day)) = (two_digits(moment, 5), two_digits(moment, 8)) else {
        return false;
    };
    let year = i16::from(century) * 100 + i16::from(year);
    jiff::civil::Date::new(year, month, day).is_ok()
}

fn is_time_of_day(moment: &[u8]) -> bool {
    [(11, 23), (14, 59), (17, 60)]
        .iter()
        .all(|(at, most)| two_digits(moment, *at).is_some_and(|value| value <= *most))
}

/// The text after the optional fraction; empty if the fraction has no digits.
fn after_fraction(rest: &[u8]) -> &[u8] {
    let Some(fraction) = rest.strip_prefix(b".") else {
        return rest;
    };
    let digits = fraction
        .iter()
        .take_while(|byte| byte.is_ascii_digit())
        .count();
    if digits == 0 {
        &[]
    } else {
        &fraction[digits..]
    }
}

fn is_offset(text: &[u8]) -> bool {
    match text {
        [b'Z' | b'z'] => true,
        [b'+' | b'-', _, _, b':', _, _] => {
            two_digits(text, 1).is_some_and(|hours| hours <= 23)
                && two_digits(text, 4).is_some_and(|minutes| minutes <= 59)
        }
        _ => false,
    }
}

fn two_digits(bytes: &[u8], at: usize) -> Option<i8> {
    let tens = bytes.get(at)?;
    let ones = bytes.get(at + 1)?;
    let are_digits = tens.is_ascii_digit() && ones.is_ascii_digit();
    are_digits.then(|| (tens - b'0') as i8 * 10 + (ones - b'0') as i8)
}

/// Returns the JSON Pointer of an attribute. It is truncated, since a hostile name may be as long
/// as a request.
pub(super) fn pointer(name: &str) -> String {
    let end = name.floor_char_boundary(limit::EXTENSION_NAME_BYTES_MAX);
    problem::child("", &name[..end])
}

pub(super) fn missing(name: &str) -> Problem {
    let detail = format!("the attribute {name} must be present and not empty");
    Problem::new(pointer(name), "missing_attribute", detail)
}

pub(super) fn invalid(name: &str, detail: &str) -> Problem {
    Problem::new(pointer(name), "invalid_attribute", detail)
}

pub(super) fn duplicate(name: &str) -> Problem {
    let detail = "must appear only once";
    Problem::new(pointer(name), "duplicate_attribute", detail)
}

pub(super) fn too_many() -> Problem {
    let detail = format!(
        "must have at most {} extension attributes",
        limit::EXTENSIONS_MAX
    );
    Problem::new("", "too_many_attributes", detail)
}

fn bad_name(name: &str) -> Problem {
    let detail = format!(
        "extension names must be 1 to {} lower-case letters or digits, and must not be reserved \
         by CloudEvents",
        limit::EXTENSION_NAME_BYTES_MAX
    );
    invalid(name, &detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rfc_3339() {
        for good in [
            "2018-04-05T17:31:00Z",
            "2018-04-05t17:31:00.123456789012z",
            "2016-12-31T23:59:60Z",
            "2024-02-29T00:00:00+05:30",
            "0000-01-01T00:00:00-00:00",
        ] {
            assert!(is_rfc_3339(good), "{good:?} is RFC 3339");
        }
        for bad in [
            "",
            "2018-04-05",
            "2018-04-05T17:31Z",
            "2018-04-05T17:31:00",
            "2018-04-05 17:31:00Z",
            "2018-04-05T17:31:00.Z",
            "2018-04-05T24:00:00Z",
            "2023-02-29T00:00:00Z",
            "2018-13-05T17:31:00Z",
            "2018-04-05T17:31:00+5:30",
            "2018-04-05T17:31:00+24:00",
            "2018-04-05T17:31:00Z ",
            "２018-04-05T17:31:00Z",
        ] {
            assert!(!is_rfc_3339(bad), "{bad:?} is not RFC 3339");
        }
    }

    #[test]
    fn pointers_are_escaped_and_short() {
        assert_eq!(pointer("a/b~c"), "/a~1b~0c");
        assert_eq!(
            pointer(&"x".repeat(9_999)).len(),
            1 + limit::EXTENSION_NAME_BYTES_MAX
        );
    }
}
