//! Constructors for the query parameters of routes.

use millrace_gateway::http::query::{Kind, Param, SEQUENCE_MAX};

/// `?after=` of a log that is listed newest first.
pub(crate) const OLDER: Param = sequence(
    "after",
    "Return only records older than this one; use `next` from the previous page.",
);

/// A parameter that takes any text.
pub(crate) const fn text(name: &'static str, about: &'static str) -> Param {
    let kind = Kind::Text;
    Param { name, kind, about }
}

/// A parameter that is `true` or `false`.
pub(crate) const fn flag(name: &'static str, about: &'static str) -> Param {
    let kind = Kind::Flag;
    Param { name, kind, about }
}

/// A parameter that takes a sequence number.
pub(crate) const fn sequence(name: &'static str, about: &'static str) -> Param {
    let kind = Kind::Number(0, SEQUENCE_MAX);
    Param { name, kind, about }
}
