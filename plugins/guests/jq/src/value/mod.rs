//! The JSON values that expressions work on.
//!
//! They stand in for those of `jaq-json`, which differ from jq's where it matters for events:
//! `.a.b = 1` fails if `.a` is missing, `del` reorders keys, and `4 / 2` is `2.0`. These are also
//! lazy, so an expression pays little for the parts of an event that it does not read.

mod access;
mod block;
mod members;
mod number;
mod operators;
mod runs;
mod scan;
mod text;
mod tree;
mod write;

pub(crate) use access::{bounds, clamp, position};
pub(crate) use number::Number;
pub(crate) use scan::{LEVELS_MAX, unescape};
pub(crate) use text::Text;
pub(crate) use tree::{Error, Map, Value, ValueResult};
pub(crate) use write::Overflow;
