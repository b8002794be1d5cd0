//! [`Projection`]: the most common first step of an expression, evaluated without the interpreter.

use foldhash::fast::FixedState;
use jaq_core::ValT;
use jaq_core::load::parse::{BinaryOp, Term};
use jaq_core::path::{Opt, Part};

use crate::data::Needs;
use crate::syntax::literal;
use crate::value::{Map, Text, Value, ValueResult};

/// Most keys for which searching a list is faster than parsing all members.
const KEYS_MAX: usize = 32;

/// An object of fields of the input, such as `{id, buyer: {name: .customer.name}}`.
pub(crate) struct Projection {
    shape: Shape,
    /// The top-level keys that it reads or writes.
    keys: Vec<Text>,
}

enum Shape {
    /// A value of the input, by its keys. There is at least one.
    Field(Vec<Value>),
    Object(Vec<(Text, Shape)>),
}

impl Projection {
    /// Splits an expression into a leading projection and the steps after it.
    pub(crate) fn split(term: Term<&str>) -> (Option<Self>, Option<Term<&str>>) {
        let first = match &term {
            Term::BinOp(first, BinaryOp::Pipe(None), _) => first,
            whole => whole,
        };
        match (Self::new(first), term) {
            (None, term) => (None, Some(term)),
            (projection, Term::BinOp(_, _, rest)) => (projection, Some(*rest)),
            (projection, _) => (projection, None),
        }
    }

    fn new(term: &Term<&str>) -> Option<Self> {
        let mut keys = Vec::new();
        let shape = Shape::new(term, &mut keys)?;
        let Shape::Object(members) = &shape else {
            return None;
        };
        // An input with only these keys is read whole, so an identical output is recognized.
        members
            .iter()
            .for_each(|(key, _)| add(&mut keys, key.as_str()));
        Some(Self { shape, keys })
    }

    pub(crate) fn needs(&self) -> Needs {
        if self.keys.len() > KEYS_MAX {
            return Needs::Everything;
        }
        Needs::Members(self.keys.clone())
    }

    pub(crate) fn apply(&self, input: &Value) -> ValueResult {
        self.shape.apply(input)
    }
}

impl Shape {
    /// Converts a term if it has such a shape, and adds the top-level keys that it reads.
    fn new(term: &Term<&str>, read: &mut Vec<Text>) -> Option<Self> {
        match term {
            Term::Obj(members) => {
                let members = members.iter().map(|(key, value)| {
                    let key = literal(key)?;
                    let shape = match value {
                        Some(value) => Self::new(value, read)?,
                        None => Self::field(&[key], read)?,
                    };
                    Some((key.into(), shape))
                });
                members.collect::<Option<_>>().map(Self::Object)
            }
            Term::Path(base, path) if matches!(**base, Term::Id) => {
                let keys = path.0.iter().map(|step| match step {
                    (Part::Index(key), Opt::Essential) => literal(key),
                    _ => None,
                });
                Self::field(&keys.collect::<Option<Vec<_>>>()?, read)
            }
            _ => None,
        }
    }

    fn field(keys: &[&str], read: &mut Vec<Text>) -> Option<Self> {
        add(read, keys.first()?);
        Some(Self::Field(keys.iter().copied().map(Value::from).collect()))
    }

    fn apply(&self, input: &Value) -> ValueResult {
        match self {
            Self::Field(keys) => keys.iter().try_fold(input.clone(), Value::index),
            Self::Object(shapes) => {
                let mut members =
                    Map::with_capacity_and_hasher(shapes.len(), FixedState::default());
                for (key, shape) in shapes {
                    members.insert(key.clone(), shape.apply(input)?);
                }
                Ok(members.into())
            }
        }
    }
}

fn add(keys: &mut Vec<Text>, key: &str) {
    if !keys.iter().any(|known| known.as_str() == key) {
        keys.push(key.into());
    }
}
