//! The parts of a path that its route names.

use std::ops::Range;

use millrace_model::Account;
use percent_encoding::percent_decode_str;

/// Most parts of a path that a route names.
pub const PARAMS_MAX: usize = 3;

/// The parts of a path that its route names, decoded.
#[derive(Debug, Default)]
pub struct Params([Option<(&'static str, Text)>; PARAMS_MAX]);

/// A part of a path.
#[derive(Debug)]
enum Text {
    /// It is written as it is.
    Plain(Range<usize>),
    /// It was percent-encoded.
    Decoded(String),
}

impl Params {
    /// The parts that matchit found in `path`; none when one of them decodes to no text.
    pub(crate) fn read(path: &str, matched: &matchit::Params<'static, '_>) -> Option<Self> {
        let mut params = Self::default();
        for (place, (name, value)) in params.0.iter_mut().zip(matched.iter()) {
            *place = Some((name, Text::read(path, value)?));
        }
        Some(params)
    }

    /// The part that the route names `name`, of the path that this was read from.
    pub fn get<'a>(&'a self, path: &'a str, name: &str) -> Option<&'a str> {
        let mut named = self.iter(path).filter(|(key, _)| *key == name);
        named.next().map(|(_, text)| text)
    }

    /// Takes the account off the first part, if that is the name of a thing of an account:
    /// `123456789012:orders`. Collaborators are called by the account that they come from.
    pub(crate) fn take_account(&mut self, path: &str) -> Option<Account> {
        let (name, text) = self.0[0].as_mut()?;
        if *name == "collaborator" {
            return None;
        }
        match text {
            Text::Plain(place) => {
                let whole = path.get(place.clone())?;
                let (account, own) = Account::split(whole);
                place.start = place.end - own.len();
                account
            }
            Text::Decoded(whole) => {
                let (account, own) = Account::split(whole);
                *whole = own.to_owned();
                account
            }
        }
    }

    /// The name of the first part, if its text begins with an account.
    pub(crate) fn with_account(&self, path: &str) -> Option<&'static str> {
        let (name, text) = self.iter(path).next()?;
        Account::split(text).0.map(|_| name)
    }

    /// All parameters.
    pub fn iter<'a>(&'a self, path: &'a str) -> impl Iterator<Item = (&'static str, &'a str)> {
        let text = move |text: &'a Text| match text {
            Text::Plain(place) => path.get(place.clone()).unwrap_or(""),
            Text::Decoded(text) => text,
        };
        let params = self.0.iter().flatten();
        params.map(move |(name, part)| (*name, text(part)))
    }
}

impl Text {
    /// The part `value` of `path`; none when it decodes to no text.
    fn read(path: &str, value: &str) -> Option<Self> {
        if value.contains('%') {
            let decoded = percent_decode_str(value).decode_utf8().ok()?;
            return Some(Self::Decoded(decoded.into_owned()));
        }
        let from = value.as_ptr().addr().checked_sub(path.as_ptr().addr())?;
        Some(Self::Plain(from..from + value.len()))
    }
}
