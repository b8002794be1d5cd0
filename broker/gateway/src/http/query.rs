//! Declares, parses and validates query parameters.

use std::str::FromStr;

use millrace_model::limit;
use millrace_service::Span;
use percent_encoding::percent_decode_str;

use crate::problem::Failure;

/// A query parameter that a route accepts. It is used for validation and for the OpenAPI document.
#[derive(Debug)]
pub struct Param {
    /// The key in the query string.
    pub name: &'static str,
    /// The values that it accepts.
    pub kind: Kind,
    /// Its description in the OpenAPI document.
    pub about: &'static str,
}

/// The type of a parameter's value.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// `true` or `false`.
    Flag,
    /// A whole number between two inclusive bounds.
    Number(u64, u64),
    /// A whole number from 1 to this maximum. The handler refuses 0, with its own reason and code.
    Positive(u64),
    /// One of these words.
    Word(&'static [&'static str]),
    /// A comma-separated list of these words.
    Words(&'static [&'static str]),
    /// Any string.
    Text,
}

/// The page size of a list.
pub const LIMIT: Param = Param {
    name: "limit",
    kind: Kind::Number(1, limit::PAGE_ITEMS_MAX as u64),
    about: "Maximum number of items per page.",
};

const PREFIX: Param = Param {
    name: "prefix",
    kind: Kind::Text,
    about: "Only names with this prefix.",
};

const AFTER: Param = Param {
    name: "after",
    kind: Kind::Text,
    about: "Only names after this one; use `next` from the previous page.",
};

const USAGE: Param = Param {
    name: "usage",
    kind: Kind::Flag,
    about: "Include counters, where they are currently available.",
};

const VISIBLE: Param = Param {
    name: "visible",
    kind: Kind::Flag,
    about: "Omit what the caller may not list, instead of refusing the request.",
};

/// The parameter of the lists of topics and subscriptions.
pub const DORMANT: Param = Param {
    name: "dormant",
    kind: Kind::Flag,
    about: "Include those that a change has removed, or has not yet put in force.",
};

/// The parameters of a list of subscriptions.
pub const SUBSCRIPTION_PAGE: &[Param] = &[PREFIX, LIMIT, AFTER, VISIBLE, USAGE, DORMANT];

/// The parameters of a list that is ordered by name.
pub const PAGE: &[Param] = &[PREFIX, LIMIT, AFTER, VISIBLE];

/// Like [`PAGE`], for resources that have counters.
pub const COUNTED_PAGE: &[Param] = &[PREFIX, LIMIT, AFTER, VISIBLE, USAGE];

/// Returns [`COUNTED_PAGE`] with parameters to search the list and to sort it by one of `orders`.
#[must_use]
pub const fn ranked_page(orders: &'static [&'static str]) -> [Param; 7] {
    let contains = Param {
        name: "contains",
        kind: Kind::Text,
        about: "Only names that contain this text, in upper or lower case.",
    };
    let sort = Param {
        name: "sort",
        kind: Kind::Word(orders),
        about: "The order; only `name` has a `next` page. Numbers come largest \
                first; a leading `-` reverses the order.",
    };
    [PREFIX, LIMIT, AFTER, VISIBLE, USAGE, contains, sort]
}

/// The parameters for reading one resource that has counters.
pub const COUNTED: &[Param] = &[USAGE];

/// The largest sequence that a request may name. Every JSON parser reads it exactly.
pub const SEQUENCE_MAX: u64 = (1 << 53) - 1;

/// The cursor of a list that is ordered by sequence.
pub const AFTER_SEQUENCE: Param = Param {
    name: "after",
    kind: Kind::Number(0, SEQUENCE_MAX),
    about: "Only larger sequences; use `next` from the previous page.",
};

/// The parameters of a request, decoded and checked by kind.
#[derive(Debug, Default)]
pub struct Query(Vec<(&'static str, String)>);

impl Query {
    /// Parses a query string. Only `params` are allowed, each at most once.
    ///
    /// # Errors
    /// 400 `unknown_parameter` or `invalid_parameter`.
    pub fn parse(text: &str, params: &'static [Param]) -> Result<Self, Failure> {
        let mut query = Self::default();
        if text.is_empty() {
            return Ok(query);
        }

        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode(name)?;
            let value = decode(value)?;

            let param = params.iter().find(|param| param.name == name);
            let param = param.ok_or_else(|| unknown(&name, params))?;
            if query.get(param.name).is_some() {
                return Err(invalid(param.name, "must be given once"));
            }

            let checked = param.kind.check(&value);
            checked.map_err(|detail| invalid(param.name, &detail))?;
            query.0.push((param.name, value));
        }
        Ok(query)
    }

    /// Like [`Self::parse`], but ignores the parameters that are not among `params`.
    pub(crate) fn parse_known(text: &str, params: &'static [Param]) -> Result<Self, Failure> {
        let is_known = |pair: &&str| {
            let name = decode(pair.split('=').next().unwrap_or_default());
            name.is_ok_and(|name| params.iter().any(|param| param.name == name))
        };
        let known = Vec::from_iter(text.split('&').filter(is_known));
        Self::parse(&known.join("&"), params)
    }

    /// The value of a parameter.
    pub fn get(&self, name: &str) -> Option<&str> {
        let (_, value) = self.0.iter().find(|(key, _)| *key == name)?;
        Some(value)
    }

    /// Whether a flag is `true`.
    pub fn flag(&self, name: &str) -> bool {
        self.get(name) == Some("true")
    }

    /// Returns a numeric parameter, whose range [`Query::parse`] has checked.
    pub fn number<T: FromStr>(&self, name: &str) -> Option<T> {
        self.get(name)?.parse().ok()
    }

    /// Returns the requested part of a list that is ordered by name.
    pub fn span(&self) -> Span<'_> {
        Span {
            prefix: self.get("prefix").unwrap_or(""),
            after: self.get("after").unwrap_or(""),
            limit: self.limit(),
            with_dormant: self.flag(DORMANT.name),
            only_visible: self.flag(VISIBLE.name),
        }
    }

    /// Returns `limit`, or the default page size.
    pub fn limit(&self) -> u32 {
        self.number("limit").unwrap_or(limit::PAGE_ITEMS_DEFAULT)
    }
}

impl Kind {
    fn check(self, value: &str) -> Result<(), String> {
        match self {
            Self::Text => Ok(()),
            Self::Flag if value == "true" || value == "false" => Ok(()),
            Self::Flag => Err("must be true or false".to_owned()),
            Self::Positive(max) => Self::Number(0, max).check(value),
            Self::Number(min, max) => {
                let is_digits = value.bytes().all(|byte| byte.is_ascii_digit());
                match value.parse() {
                    Ok(number) if is_digits && (min..=max).contains(&number) => Ok(()),
                    _ => Err(format!("must be a whole number, {min} to {max}")),
                }
            }
            Self::Word(words) if words.contains(&value) => Ok(()),
            Self::Words(words) if value.split(',').all(|word| words.contains(&word)) => Ok(()),
            Self::Word(words) => Err(format!("must be one of {}", words.join(", "))),
            Self::Words(words) => Err(format!(
                "must be a comma-separated list of {}",
                words.join(", ")
            )),
        }
    }
}

fn decode(text: &str) -> Result<String, Failure> {
    let spaced = text.replace('+', " ");
    let Ok(decoded) = percent_decode_str(&spaced).decode_utf8() else {
        let detail = "the query is not valid percent-encoded UTF-8";
        return Err(Failure::new("invalid_parameter", detail));
    };
    Ok(decoded.into_owned())
}

fn unknown(name: &str, params: &[Param]) -> Failure {
    let names: Vec<_> = params.iter().map(|param| param.name).collect();
    let detail = match &names[..] {
        [] => format!("unknown parameter {name:?}: the route takes no parameters"),
        _ => format!(
            "unknown parameter {name:?}: the route takes {}",
            names.join(", ")
        ),
    };
    Failure::new("unknown_parameter", detail)
}

/// Returns the 400 error for a parameter with an invalid value.
pub fn invalid(name: &str, detail: &str) -> Failure {
    Failure::new("invalid_parameter", format!("{name} {detail}")).at(name)
}
