//! Finds the members of an input object that an expression needs, so that the others are only
//! validated. Each method returns `None` if the whole input can matter.

use jaq_core::ops::Math;

use super::tree::{Single, Step, Stream};
use crate::data::Needs;
use crate::value::{Text, Value};

/// Most keys for which searching a list is never much slower than parsing all members.
const KEYS_MAX: usize = 10;

pub(super) fn needs(expression: &Stream) -> Needs {
    let mut reads = Reads::default();
    match reads.outputs(expression) {
        None => Needs::Everything,
        Some(()) if reads.has_edits => Needs::MembersToEdit(reads.keys),
        Some(()) => Needs::Members(reads.keys),
    }
}

#[derive(Default)]
struct Reads {
    keys: Vec<Text>,
    has_edits: bool,
}

impl Reads {
    fn add(&mut self, key: &Value) -> Option<()> {
        let Value::String(key) = key else {
            return None;
        };
        if !self.keys.contains(key) {
            self.keys.push(key.clone());
        }
        (self.keys.len() <= KEYS_MAX).then_some(())
    }

    fn edit(&mut self, key: &Value) -> Option<()> {
        self.has_edits = true;
        self.add(key)
    }

    /// Visits a step whose outputs become events. Each must be the step's input, an edit of it, or
    /// an object whose keys are all read. Only then can it be compared with the event's data.
    fn outputs(&mut self, step: &Stream) -> Option<()> {
        match step {
            Stream::One(single) => self.output(single),
            Stream::Empty => Some(()),
            Stream::Select(operand) | Stream::Delay(operand) => self.operand(operand),
            Stream::To(names) => self.operands(names),
            Stream::SetAttribute(name, value) => self.operand(name).and(self.operand(value)),
            Stream::Pipe(left, right)
            | Stream::Comma(left, right)
            | Stream::Alternative(left, right) => self.outputs(left).and(self.outputs(right)),
            Stream::Bind(source, body) => self.operand(source).and(self.outputs(body)),
            Stream::If(condition, then, otherwise) => {
                self.operand(condition)?;
                self.outputs(then).and(self.outputs(otherwise))
            }
            Stream::Iterate(_) | Stream::TryIndex(_) => None,
        }
    }

    fn output(&mut self, step: &Single) -> Option<()> {
        match step {
            Single::Input => Some(()),
            Single::Object(members, _) => members.iter().try_for_each(|member| match member {
                (Single::Constant(key), value) => self.add(key).and(self.operand(value)),
                _ => None,
            }),
            Single::Assign(path, value) => self.edit(path.first()?).and(self.operand(value)),
            Single::Update(path, _) => self.edit(path.first()?),
            Single::Delete(paths) => paths.iter().try_for_each(|steps| match steps.first()? {
                Step::Key(key) => self.edit(key),
                Step::Each => None,
            }),
            Single::Calculate(left, Math::Add, right) if matches!(**right, Single::Object(..)) => {
                self.has_edits = true;
                self.output(left).and(self.output(right))
            }
            Single::Pipe(first, next) => self.output(first).and(self.output(next)),
            Single::Bind(source, body) => self.operand(source).and(self.output(body)),
            Single::If(parts) => {
                let [condition, then, otherwise] = &**parts;
                self.operand(condition)?;
                self.output(then).and(self.output(otherwise))
            }
            _ => None,
        }
    }

    /// Visits an expression whose output is used, and therefore must not be the input itself.
    fn operand(&mut self, operand: &Single) -> Option<()> {
        match operand {
            Single::Constant(_) | Single::Variable(_) | Single::Attribute(_) | Single::Now => {
                Some(())
            }
            Single::Field(keys) => self.add(keys.first()?),
            Single::Index(base, keys) => self.operand(base).and(self.each(keys)),
            Single::Pipe(first, _) => self.operand(first),
            Single::Bind(left, right)
            | Single::Compare(left, _, right)
            | Single::Calculate(left, _, right)
            | Single::Logic(left, _, right) => self.operand(left).and(self.operand(right)),
            Single::If(parts) => self.each(&**parts),
            Single::Row(_, arguments) | Single::RowField(arguments, _) => self.each(&**arguments),
            Single::Array(stream) | Single::Only(stream) => self.operands(stream),
            Single::Object(members, _) => members
                .iter()
                .try_for_each(|(key, value)| self.operand(key).and(self.operand(value))),
            Single::Input
            | Single::Assign(..)
            | Single::Update(..)
            | Single::Delete(_)
            | Single::Nullary(_)
            | Single::Unary(..) => None,
        }
    }

    fn each(&mut self, operands: &[Single]) -> Option<()> {
        operands
            .iter()
            .try_for_each(|operand| self.operand(operand))
    }

    fn operands(&mut self, stream: &Stream) -> Option<()> {
        match stream {
            Stream::One(operand) => self.operand(operand),
            Stream::Empty => Some(()),
            Stream::TryIndex(Single::Constant(key)) => self.add(key),
            Stream::Pipe(first, _) => self.operands(first),
            Stream::Comma(left, right) | Stream::Alternative(left, right) => {
                self.operands(left).and(self.operands(right))
            }
            Stream::Bind(source, body) => self.operand(source).and(self.operands(body)),
            Stream::If(condition, then, otherwise) => {
                self.operand(condition)?;
                self.operands(then).and(self.operands(otherwise))
            }
            _ => None,
        }
    }
}
