//! Evaluates the forms, in the order in which jaq does.
//!
//! The last user of an input takes it, so that a chain of edits changes one value in place.

use std::cell::RefCell;

use foldhash::fast::FixedState;
use jaq_core::ValT;
use jaq_core::path::Opt;
use millrace_plugin::Event;

use super::tree::{AfterError, Single, Step, Stream};
use crate::builtins;
use crate::context::Directive;
use crate::value::{Error, Map, Value, ValueResult};

/// All that an expression can access besides its input.
pub(super) struct Scope<'a> {
    event: &'a Event<'a>,
    /// The directives of the branch that is being evaluated, oldest first.
    directives: &'a RefCell<Vec<Directive>>,
    /// The innermost variable, and the scope in which it was bound.
    binding: Option<(&'a Value, &'a Scope<'a>)>,
}

/// Receives the outputs of a stream.
type Sink<'a, E> = &'a mut dyn FnMut(Value) -> Result<(), E>;

impl<'a> Scope<'a> {
    pub(super) fn new(event: &'a Event<'a>, directives: &'a RefCell<Vec<Directive>>) -> Self {
        Self {
            event,
            directives,
            binding: None,
        }
    }

    fn bind(&'a self, value: &'a Value) -> Self {
        Self {
            binding: Some((value, self)),
            ..*self
        }
    }

    fn variable(&self, distance: usize) -> &Value {
        let (value, outer) = self.binding.expect("the compiler has found the binding");
        match distance {
            0 => value,
            _ => outer.variable(distance - 1),
        }
    }

    /// Passes on `value`, with `directive` in effect for all outputs that follow from it.
    fn direct<E>(&self, directive: Directive, value: Value, sink: Sink<'_, E>) -> Result<(), E> {
        self.directives.borrow_mut().push(directive);
        let outcome = sink(value);
        self.directives.borrow_mut().pop();
        outcome
    }
}

impl Single {
    /// Evaluates it on an input that is needed again.
    #[inline(never)]
    fn read(&self, input: &Value, scope: &Scope<'_>) -> ValueResult {
        match self {
            Self::Constant(value) => Ok(value.clone()),
            Self::Field(keys) => field(input, keys),
            _ => self.evaluate(input.clone(), scope),
        }
    }

    fn evaluate(&self, input: Value, scope: &Scope<'_>) -> ValueResult {
        match self {
            Self::Input => Ok(input),
            Self::Constant(_) | Self::Field(_) => self.read(&input, scope),
            Self::Variable(distance) => Ok(scope.variable(*distance).clone()),
            Self::Index(base, keys) => index(base, keys, &input, scope),
            Self::Pipe(first, next) => next.evaluate(first.evaluate(input, scope)?, scope),
            Self::Bind(source, body) => {
                let value = source.read(&input, scope)?;
                body.evaluate(input, &scope.bind(&value))
            }
            Self::If(parts) => {
                let [condition, then, otherwise] = &**parts;
                let holds = condition.read(&input, scope)?.as_bool();
                if holds { then } else { otherwise }.evaluate(input, scope)
            }
            // jaq evaluates both operands before it reports the error of either.
            Self::Compare(left, order, right) => {
                let left = left.read(&input, scope);
                let right = right.read(&input, scope);
                Ok(order.run(&left?, &right?).into())
            }
            Self::Calculate(left, math, right) => {
                let left = left.read(&input, scope);
                let right = right.evaluate(input, scope);
                math.run(left?, right?)
            }
            Self::Logic(left, decisive, right) => {
                if left.read(&input, scope)?.as_bool() == *decisive {
                    return Ok((*decisive).into());
                }
                Ok(right.evaluate(input, scope)?.as_bool().into())
            }
            Self::Array(elements) => array(elements, input, scope),
            Self::Object(members, after_error) => object(members, *after_error, &input, scope),
            Self::Only(stream) => only_output(stream, input, scope),
            Self::Assign(path, value) => {
                let value = value.read(&input, scope)?;
                builtins::update_path(input, path, &|_| Ok(value.clone()))
            }
            Self::Update(path, update) => {
                builtins::update_path(input, path, &|old| update.evaluate(old, scope))
            }
            Self::Delete(paths) => delete(paths, input),
            Self::Nullary(function) => function(input),
            Self::Unary(function, argument) => {
                let argument = argument.read(&input, scope)?;
                function(input, argument)
            }
            Self::Attribute(name) => Ok(builtins::attribute(scope.event, name)),
            Self::Now => Ok(builtins::now(scope.event)),
            Self::Row(search, arguments) => {
                let name = arguments[0].read(&input, scope)?;
                builtins::find_row(&name, &arguments[1].read(&input, scope)?, *search)
            }
            Self::RowField(arguments, field) => {
                let name = arguments[0].read(&input, scope)?;
                builtins::find_field(&name, &arguments[1].read(&input, scope)?, field)
            }
        }
    }
}

fn field(input: &Value, keys: &[Value]) -> ValueResult {
    let mut value = child(input, &keys[0])?;
    for key in &keys[1..] {
        value = child(&value, key)?;
    }
    Ok(value)
}

#[inline(always)]
fn child(parent: &Value, key: &Value) -> ValueResult {
    match (parent, key) {
        (Value::Object(object), Value::String(key)) => Ok(object.member(key)),
        _ => parent.clone().index(key),
    }
}

/// The error of a key precedes that of an earlier step, as jaq calculates all keys first.
fn index(base: &Single, keys: &[Single], input: &Value, scope: &Scope<'_>) -> ValueResult {
    let mut indexed = Ok(base.read(input, scope)?);
    for key in keys {
        let key = key.read(input, scope)?;
        indexed = indexed.and_then(|parent| parent.index(&key));
    }
    indexed
}

fn array(stream: &Stream, input: Value, scope: &Scope<'_>) -> ValueResult {
    let mut elements = Vec::new();
    stream.for_each::<Error>(input, scope, &mut |element| {
        elements.push(element);
        Ok(())
    })?;
    Ok(elements.into())
}

fn only_output(stream: &Stream, input: Value, scope: &Scope<'_>) -> ValueResult {
    let mut output = Value::Null;
    stream.for_each::<Error>(input, scope, &mut |value| {
        output = value;
        Ok(())
    })?;
    Ok(output)
}

fn object(
    members: &[(Single, Single)],
    after_error: AfterError,
    input: &Value,
    scope: &Scope<'_>,
) -> ValueResult {
    let mut object = Map::with_capacity_and_hasher(members.len(), FixedState::default());
    let mut first_error = None;
    for (key, value) in members {
        let key = key.read(input, scope);
        let value = value.read(input, scope);
        let error = match (key, value) {
            (Ok(Value::String(key)), Ok(value)) => {
                object.insert(key, value);
                continue;
            }
            (Ok(key), Ok(_)) => key.not_a_key(),
            (Err(error), _) | (_, Err(error)) => error,
        };

        first_error.get_or_insert(error);
        if after_error == AfterError::Stop {
            break;
        }
    }
    first_error.map_or_else(|| Ok(object.into()), Err)
}

fn delete(patterns: &[Vec<Step>], mut input: Value) -> ValueResult {
    if let [steps] = patterns
        && let [Step::Key(Value::String(key))] = &steps[..]
        && let Value::Object(object) = &mut input
    {
        if object.items().contains_key(key) {
            object.items_mut().shift_remove(key);
        }
        return Ok(input);
    }

    let mut paths = Vec::new();
    for steps in patterns {
        let mut prefix = Vec::with_capacity(steps.len());
        add_paths(&input, steps, &mut prefix, &mut paths)?;
    }
    builtins::delete_paths(input, paths)
}

/// Adds the paths that `steps` select in `value`, which is at `prefix`.
fn add_paths(
    value: &Value,
    steps: &[Step],
    prefix: &mut Vec<Value>,
    paths: &mut Vec<Vec<Value>>,
) -> ValueResult<()> {
    let Some((step, rest)) = steps.split_first() else {
        paths.push(prefix.clone());
        return Ok(());
    };

    let mut descend = |(key, child): (Value, Value)| {
        prefix.push(key);
        let outcome = add_paths(&child, rest, prefix, paths);
        prefix.pop();
        outcome
    };
    match step {
        // As in the interpreter, a missing key selects nothing, so its object needs no copy.
        Step::Key(key) if rest.is_empty() && value.lacks_member(key) => Ok(()),
        Step::Key(key) => descend((key.clone(), value.clone().index(key)?)),
        Step::Each => value
            .clone()
            .key_values()
            .try_for_each(|item| descend(item?)),
    }
}

impl Stream {
    /// Passes each output to `sink`, and stops at the first error.
    pub(super) fn for_each<E: From<Error>>(
        &self,
        input: Value,
        scope: &Scope<'_>,
        sink: Sink<'_, E>,
    ) -> Result<(), E> {
        match self {
            Self::One(single) => sink(single.evaluate(input, scope)?),
            Self::Empty => Ok(()),
            Self::Select(condition) if condition.read(&input, scope)?.as_bool() => sink(input),
            Self::Select(_) => Ok(()),
            Self::Iterate(opt) => input.values().try_for_each(|value| match (value, opt) {
                (Err(_), Opt::Optional) => Ok(()),
                (value, _) => sink(value?),
            }),
            Self::TryIndex(key) => {
                let key = key.read(&input, scope)?;
                input.index(&key).map_or(Ok(()), sink)
            }
            Self::Pipe(first, next) => {
                first.for_each(input, scope, &mut |value| next.for_each(value, scope, sink))
            }
            Self::Comma(first, second) => {
                first.for_each(input.clone(), scope, sink)?;
                second.for_each(input, scope, sink)
            }
            Self::Alternative(preferred, fallback) => {
                if true_outputs(preferred, input.clone(), scope, sink)? {
                    return Ok(());
                }
                fallback.for_each(input, scope, sink)
            }
            Self::Bind(source, body) => {
                let value = source.read(&input, scope)?;
                body.for_each(input, &scope.bind(&value), sink)
            }
            Self::If(condition, then, otherwise) => {
                let holds = condition.read(&input, scope)?.as_bool();
                if holds { then } else { otherwise }.for_each(input, scope, sink)
            }
            Self::To(argument) => {
                let names = destinations(argument, &input, scope)?;
                if names.is_empty() {
                    return Ok(());
                }
                scope.direct(Directive::To(names), input, sink)
            }
            Self::SetAttribute(name, value) => {
                let name = name.read(&input, scope)?;
                let edit = builtins::edit(&name, value.read(&input, scope)?)?;
                scope.direct(edit, input, sink)
            }
            Self::Delay(seconds) => {
                let delay = builtins::delay(&seconds.read(&input, scope)?)?;
                scope.direct(delay, input, sink)
            }
        }
    }
}

/// Passes on the outputs that are neither `false` nor `null`, and returns whether there were any.
fn true_outputs<E: From<Error>>(
    stream: &Stream,
    input: Value,
    scope: &Scope<'_>,
    sink: Sink<'_, E>,
) -> Result<bool, E> {
    let mut has_output = false;
    stream.for_each(input, scope, &mut |value| {
        if !value.as_bool() {
            return Ok(());
        }
        has_output = true;
        sink(value)
    })?;
    Ok(has_output)
}

fn destinations(argument: &Stream, input: &Value, scope: &Scope<'_>) -> ValueResult<Vec<String>> {
    let mut names = Vec::new();
    argument.for_each(input.clone(), scope, &mut |value| {
        builtins::add_destinations(&mut names, &value)
    })?;
    Ok(names)
}
