//! Writes values in a form that is equal exactly for equal values, in one pass and without a tree.
//!
//! The form is only hashed, never read. Strings are unescaped, numbers are their significant
//! digits and an exponent, and members are sorted by name.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

use crate::base::digest::{self, Digest};

/// Ends a string or digits: UTF-8 has no such byte.
const END: u8 = 0xff;

/// A larger object is replaced by its digest, so that sorting does not copy it at every level.
const OBJECT_BYTES_MAX: usize = 2_048;

/// Where a member of an open object is in the form.
struct Member {
    /// The first bytes of the name as a number, which decides most comparisons.
    prefix: u64,
    name: Range<usize>,
    end: usize,
}

impl Member {
    /// The member that has just been written.
    fn last_of(form: &[u8], name: Range<usize>) -> Self {
        let first_bytes = form[name.clone()].iter().take(8);
        let prefix = first_bytes.fold(0, |prefix, byte| prefix << 8 | u64::from(*byte));
        Self {
            prefix: prefix << (8 * (8 - name.len().min(8))),
            name,
            end: form.len(),
        }
    }

    fn compare_names(&self, other: &Self, form: &[u8]) -> Ordering {
        let by_all_bytes = || form[self.name.clone()].cmp(&form[other.name.clone()]);
        self.prefix.cmp(&other.prefix).then_with(by_all_bytes)
    }
}

/// The form of a sequence of values.
pub(super) struct Writer {
    form: Vec<u8>,
    members: Vec<Member>,
}

impl Writer {
    pub(super) fn with_capacity(bytes: usize) -> Self {
        Self {
            // Sorting needs a second copy of one object.
            form: Vec::with_capacity(bytes + bytes.min(OBJECT_BYTES_MAX)),
            members: Vec::with_capacity(16),
        }
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.form
    }

    /// Writes UTF-8 text.
    pub(super) fn text(&mut self, text: &[u8]) {
        self.form.push(b'"');
        self.form.extend_from_slice(text);
        self.form.push(END);
    }

    /// Writes any bytes. Nothing may follow.
    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.form.push(b'b');
        self.form.extend_from_slice(bytes);
    }

    /// Writes an object of texts.
    pub(super) fn object<'a>(&mut self, members: impl Iterator<Item = (&'a str, Cow<'a, str>)>) {
        let open = self.open();
        for (name, value) in members {
            let start = self.form.len();
            self.text(name.as_bytes());
            let name = start..self.form.len();
            self.text(value.as_bytes());
            self.members.push(Member::last_of(&self.form, name));
        }
        self.close(open);
    }

    /// Writes a JSON value. The text must be valid and of bounded depth.
    pub(super) fn json(&mut self, mut json: &[u8]) {
        self.value(&mut json);
    }

    fn value(&mut self, rest: &mut &[u8]) {
        match next_token(rest) {
            Some(b'"') => self.string(rest),
            Some(b'[') => self.array(rest),
            Some(b'{') => self.json_object(rest),
            Some(b'-' | b'0'..=b'9') => {
                let is_part = |byte| matches!(byte, b'0'..=b'9' | b'+' | b'-' | b'.' | b'e' | b'E');
                self.number(take_while(rest, is_part));
            }
            Some(literal) => {
                self.form.push(literal);
                skip(rest, if literal == b'f' { 5 } else { 4 });
            }
            None => {}
        }
    }

    fn array(&mut self, rest: &mut &[u8]) {
        self.form.push(b'[');
        skip(rest, 1);
        while next_token(rest).is_some_and(|byte| byte != b']') {
            self.value(rest);
        }
        skip(rest, 1);
        self.form.push(b']');
    }

    fn json_object(&mut self, rest: &mut &[u8]) {
        let open = self.open();
        skip(rest, 1);
        while next_token(rest) == Some(b'"') {
            let start = self.form.len();
            self.string(rest);
            let name = start..self.form.len();
            self.value(rest);
            self.members.push(Member::last_of(&self.form, name));
        }
        skip(rest, 1);
        self.close(open);
    }

    /// Begins an object. Returns where its bytes and its members start.
    fn open(&mut self) -> (usize, usize) {
        self.form.push(b'{');
        (self.form.len(), self.members.len())
    }

    /// Sorts the members of an object. Of those with the same name, the last one counts.
    fn close(&mut self, (start, first): (usize, usize)) {
        let Self { form, members } = self;

        // Append the members in order, and then remove the unsorted ones before them.
        let object_members = &mut members[first..];
        let end = form.len();
        if !object_members.is_sorted_by(|one, next| one.compare_names(next, form).is_lt()) {
            object_members.sort_by(|one, other| one.compare_names(other, form));
            for (index, member) in object_members.iter().enumerate() {
                let next = object_members.get(index + 1);
                if next.is_none_or(|next| member.compare_names(next, form).is_ne()) {
                    form.extend_from_within(member.name.start..member.end);
                }
            }
            form.drain(start..end);
        }
        members.truncate(first);

        // A large object is replaced by its digest.
        if form.len() - start > OBJECT_BYTES_MAX {
            let Digest(digest) = digest::of(&form[start..]);
            form.truncate(start);
            form.push(b'h');
            form.extend_from_slice(&digest);
        }
        form.push(b'}');
    }

    fn string(&mut self, rest: &mut &[u8]) {
        self.form.push(b'"');
        skip(rest, 1);
        loop {
            let plain_bytes = memchr::memchr2(b'"', b'\\', rest).unwrap_or(rest.len());
            self.form.extend_from_slice(&rest[..plain_bytes]);
            skip(rest, plain_bytes);
            if rest.first() != Some(&b'\\') {
                break;
            }
            self.escape(rest);
        }
        skip(rest, 1);
        self.form.push(END);
    }

    fn escape(&mut self, rest: &mut &[u8]) {
        let Some(unit) = code_unit(rest) else {
            self.form.extend(rest.get(1).map(|letter| match letter {
                b'b' => 8,
                b'f' => 12,
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                other => *other,
            }));
            return skip(rest, 2);
        };
        skip(rest, 6);
        let units = [unit].into_iter().chain(code_unit(rest));
        if let Some(Ok(letter)) = char::decode_utf16(units).next() {
            skip(rest, 6 * (letter.len_utf16() - 1));
            let mut utf8 = [0; 4];
            self.form.extend(letter.encode_utf8(&mut utf8).bytes());
        } else {
            // A lone surrogate, prefixed with a byte that never occurs in UTF-8.
            self.form.extend(b"\xfe".iter().chain(&unit.to_be_bytes()));
        }
    }

    fn number(&mut self, number: &[u8]) {
        let mut rest = number;
        let mantissa = take_while(&mut rest, |byte| !matches!(byte, b'e' | b'E'));
        let exponent = rest.get(1..).map_or(Some(0), |digits| {
            std::str::from_utf8(digits).ok()?.parse::<i32>().ok()
        });
        let is_significant = |byte: &u8| matches!(byte, b'1'..=b'9');
        let first = mantissa.iter().position(is_significant);
        let last = mantissa.iter().rposition(is_significant);
        let Some((first, last)) = first.zip(last) else {
            return self.form.push(b'0');
        };
        let Some(exponent) = exponent else {
            // The exponent overflows, so numbers like this are compared by their spelling.
            self.form.push(b'e');
            return self.text(number);
        };
        let sign = if number[0] == b'-' { b'-' } else { b'#' };
        self.form.push(sign);
        let digits = mantissa[first..=last].iter();
        self.form.extend(digits.filter(|byte| **byte != b'.'));
        self.form.push(END);
        let point = mantissa.iter().position(|byte| *byte == b'.');
        let point = point.unwrap_or(mantissa.len());
        let shift = point as i64 - last as i64 - i64::from(last < point);
        self.form
            .extend((i64::from(exponent) + shift).to_le_bytes());
    }
}

/// Skips white space and separators, and returns the next byte without taking it.
fn next_token(rest: &mut &[u8]) -> Option<u8> {
    take_while(rest, |byte| byte <= b' ' || byte == b',' || byte == b':');
    rest.first().copied()
}

fn take_while<'j>(rest: &mut &'j [u8], is_taken: impl Fn(u8) -> bool) -> &'j [u8] {
    let end = rest.iter().position(|byte| !is_taken(*byte));
    let taken;
    (taken, *rest) = rest.split_at(end.unwrap_or(rest.len()));
    taken
}

fn skip(rest: &mut &[u8], bytes: usize) {
    *rest = rest.get(bytes..).unwrap_or_default();
}

/// The value of the `\uXXXX` at the start of a text.
fn code_unit(text: &[u8]) -> Option<u16> {
    let digits = text.strip_prefix(b"\\u")?.get(..4)?;
    u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}
