//! The forms that are evaluated directly.

use jaq_core::ops::{Cmp, Math};
use jaq_core::path::Opt;

use crate::builtins::Search;
use crate::value::{Value, ValueResult};

/// An expression with exactly one output, or an error.
pub(super) enum Single {
    /// `.`
    Input,
    Constant(Value),
    /// A variable, by the number of bindings between its own and its use.
    Variable(usize),
    /// `.a.b[0]`, with at least one key.
    Field(Vec<Value>),
    /// `base[key][key]`
    Index(Box<Single>, Vec<Single>),
    Pipe(Box<Single>, Box<Single>),
    /// `source as $name | body`
    Bind(Box<Single>, Box<Single>),
    /// The condition, and the two branches.
    If(Box<[Single; 3]>),
    Compare(Box<Single>, Cmp, Box<Single>),
    Calculate(Box<Single>, Math, Box<Single>),
    /// `or` and `and`, with the value of the left operand that decides the result.
    Logic(Box<Single>, bool, Box<Single>),
    Array(Box<Stream>),
    Object(Vec<(Single, Single)>, AfterError),
    /// A stream that is known to have one output.
    Only(Box<Stream>),
    /// `path = value`
    Assign(Vec<Value>, Box<Single>),
    /// `path |= update`
    Update(Vec<Value>, Box<Single>),
    /// `del(path, path)`
    Delete(Vec<Vec<Step>>),
    /// A function of the input.
    Nullary(fn(Value) -> ValueResult),
    /// A function of the input and one argument.
    Unary(fn(Value, Value) -> ValueResult, Box<Single>),
    Attribute(String),
    Now,
    /// A row, by the name of its table and its key.
    Row(Search, Box<[Single; 2]>),
    /// One field of such a row.
    RowField(Box<[Single; 2]>, Value),
}

/// An expression with any number of outputs.
pub(super) enum Stream {
    One(Single),
    Empty,
    Select(Single),
    /// `.[]` and `.[]?`
    Iterate(Opt),
    /// `.[key]?`, with a constant or a variable as the key.
    TryIndex(Single),
    Pipe(Box<Stream>, Box<Stream>),
    Comma(Box<Stream>, Box<Stream>),
    /// `left // right`
    Alternative(Box<Stream>, Box<Stream>),
    /// `source as $name | body`
    Bind(Single, Box<Stream>),
    If(Single, Box<Stream>, Box<Stream>),
    To(Box<Stream>),
    /// `set_attr(name; value)`
    SetAttribute(Single, Single),
    Delay(Single),
}

/// Whether an object's other members are evaluated after one has failed. The first error is
/// reported either way, but a later member can still make a lookup that the host denies.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum AfterError {
    Continue,
    Stop,
}

/// A step of a path to delete.
pub(super) enum Step {
    Key(Value),
    /// `[]`
    Each,
}

impl Stream {
    /// `self | next`
    pub(super) fn pipe(self, next: Self) -> Self {
        match (self, next) {
            (Self::One(Single::Input), other) | (other, Self::One(Single::Input)) => other,
            (Self::One(first), Self::One(next)) => {
                Self::One(Single::Pipe(first.into(), next.into()))
            }
            (first, next) => Self::Pipe(first.into(), next.into()),
        }
    }

    /// `source as $name | self`
    pub(super) fn with_binding(self, source: Single) -> Self {
        match self {
            Self::One(body) => Self::One(Single::Bind(source.into(), body.into())),
            body => Self::Bind(source, body.into()),
        }
    }

    /// `if condition then self else otherwise end`
    pub(super) fn when(self, condition: Single, otherwise: Self) -> Self {
        match (self, otherwise) {
            (Self::One(then), Self::One(otherwise)) => {
                Self::One(Single::If([condition, then, otherwise].into()))
            }
            (then, otherwise) => Self::If(condition, then.into(), otherwise.into()),
        }
    }

    /// `self // fallback`
    pub(super) fn or_else(self, fallback: Self) -> Self {
        let has_one_output = self.is_optional_value() && matches!(fallback, Self::One(_));
        let alternative = Self::Alternative(self.into(), fallback.into());
        if has_one_output {
            return Self::One(Single::Only(alternative.into()));
        }
        alternative
    }

    /// Whether it has at most one output, and no directives.
    fn is_optional_value(&self) -> bool {
        match self {
            Self::One(_) | Self::Empty | Self::Select(_) | Self::TryIndex(_) => true,
            Self::Pipe(left, right) | Self::Alternative(left, right) | Self::If(_, left, right) => {
                left.is_optional_value() && right.is_optional_value()
            }
            Self::Bind(_, body) => body.is_optional_value(),
            _ => false,
        }
    }
}
