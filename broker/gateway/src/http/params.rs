//! The path parameters of a request.

use std::ops::Range;

use millrace_model::Account;
use percent_encoding::percent_decode_str;

/// Maximum number of parameters in a route's path.
pub const PARAMS_MAX: usize = 3;

/// The decoded path parameters by name, in path order. Most are stored as ranges of the path, to
/// avoid allocation, so the accessors must be given the same path again.
#[derive(Debug, Default)]
pub struct Params([Option<(&'static str, Value)>; PARAMS_MAX]);

/// The value of a parameter.
#[derive(Debug)]
enum Value {
    /// A range of the path that needs no decoding.
    Plain(Range<usize>),
    /// The decoded form of a percent-encoded segment.
    Decoded(String),
}

impl Params {
    /// Decodes the parameters that matchit found in `path`. Returns `None` if one is not UTF-8.
    pub(crate) fn read(path: &str, matched: &matchit::Params<'static, '_>) -> Option<Self> {
        let mut params = Self::default();
        for (slot, (name, value)) in params.0.iter_mut().zip(matched.iter()) {
            *slot = Some((name, Value::read(path, value)?));
        }
        Some(params)
    }

    /// Returns the value of the parameter `name`.
    pub fn get<'a>(&'a self, path: &'a str, name: &str) -> Option<&'a str> {
        let (_, text) = self.iter(path).find(|(key, _)| *key == name)?;
        Some(text)
    }

    /// Removes and returns the account prefix of the first parameter, as in `123456789012:orders`.
    /// A collaborator keeps its prefix, which is part of its name.
    pub(crate) fn take_account(&mut self, path: &str) -> Option<Account> {
        let (name, text) = self.0[0].as_mut()?;
        if *name == "collaborator" {
            return None;
        }
        match text {
            Value::Plain(range) => {
                let whole = path.get(range.clone())?;
                let (account, unprefixed) = Account::split(whole);
                range.start = range.end - unprefixed.len();
                account
            }
            Value::Decoded(whole) => {
                let (account, unprefixed) = Account::split(whole);
                *whole = unprefixed.to_owned();
                account
            }
        }
    }

    /// Returns the name of the first parameter if its value has an account prefix.
    pub(crate) fn prefixed_param(&self, path: &str) -> Option<&'static str> {
        let (name, text) = self.iter(path).next()?;
        Account::split(text).0.map(|_| name)
    }

    /// Returns the name and value of each parameter.
    pub fn iter<'a>(&'a self, path: &'a str) -> impl Iterator<Item = (&'static str, &'a str)> {
        let text = move |text: &'a Value| match text {
            Value::Plain(range) => path.get(range.clone()).unwrap_or(""),
            Value::Decoded(text) => text,
        };
        let params = self.0.iter().flatten();
        params.map(move |(name, part)| (*name, text(part)))
    }
}

impl Value {
    /// Decodes `value`, which must be a slice of `path`. Returns `None` if it is not UTF-8.
    fn read(path: &str, value: &str) -> Option<Self> {
        if value.contains('%') {
            let decoded = percent_decode_str(value).decode_utf8().ok()?;
            return Some(Self::Decoded(decoded.into_owned()));
        }
        let from = value.as_ptr().addr().checked_sub(path.as_ptr().addr())?;
        Some(Self::Plain(from..from + value.len()))
    }
}
