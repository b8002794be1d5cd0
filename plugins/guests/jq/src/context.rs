//! [`Context`]: the state of one run of an expression.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use jaq_core::data::HasLut;
use jaq_core::{DataT, Lut, ValXs};
use millrace_plugin::{AttributeEdit, Event, Output, Payload};

use crate::regex::Regexes;
use crate::value::{Text, Value};

/// The types with which jaq runs.
pub(crate) struct Types;

impl DataT for Types {
    type V<'a> = Value;
    type Data<'a> = &'a Context<'a>;
}

/// The effect of a call of `to`, `set_attr`, `set_bytes` or `delay`.
pub(crate) enum Directive {
    To(Vec<String>),
    Edit(AttributeEdit),
    Bytes(Vec<u8>),
    DelayMs(u64),
}

impl Directive {
    /// Changes `output`, and overrides the earlier directives of the same kind.
    pub(crate) fn apply(&self, output: &mut Output) {
        match self {
            Self::To(names) => output.to = names.clone(),
            Self::Edit(edit) => {
                output.attributes.retain(|older| older.name != edit.name);
                output.attributes.push(edit.clone());
            }
            Self::Bytes(bytes) => output.payload = Payload::Replaced(bytes.clone()),
            Self::DelayMs(ms) => output.delay_ms = Some(*ms),
        }
    }
}

/// All that functions can access while the expression runs on one event.
pub(crate) struct Context<'a> {
    pub(crate) lut: &'a Lut<Types>,
    pub(crate) event: Event<'a>,
    /// The string that stands for the event's data, if that is not UTF-8.
    pub(crate) binary_input: Option<&'a Text>,
    /// Whether the expression has read the exact bytes of the event's data.
    pub(crate) has_read_bytes: Cell<bool>,
    pub(crate) regexes: &'a Regexes,
    /// The directives of the branch that is being evaluated, oldest first.
    pub(crate) directives: RefCell<Vec<Rc<Directive>>>,
    /// The states of `foreach` loops.
    pub(crate) states: RefCell<Vec<Value>>,
    /// The input of `halt_error`.
    pub(crate) halted_with: RefCell<Option<Value>>,
}

impl<'a> HasLut<'a, Types> for &'a Context<'a> {
    fn lut(&self) -> &'a Lut<Types> {
        self.lut
    }
}

impl Context<'_> {
    /// Returns the exact bytes of the event's data, which lets the expression replace binary data.
    pub(crate) fn read_bytes(&self) -> &[u8] {
        self.has_read_bytes.set(true);
        self.event.body().unwrap_or_default()
    }

    /// Yields `value` once, with `directive` in effect until the next value is requested.
    ///
    /// jaq evaluates lazily and depth first, so by then the rest of the expression has produced all
    /// of its outputs for `value`. Directives are thus no part of any value, and data cannot
    /// imitate one. `analysis` refuses the places where jaq collects values ahead.
    pub(crate) fn direct(&self, directive: Directive, value: Value) -> ValXs<'_, Value> {
        let mut pending = Some((directive, value));
        let mut active = None;
        // The unknown length of `from_fn` keeps jaq from consuming the iterator early.
        Box::new(std::iter::from_fn(move || {
            drop(active.take());
            let (directive, value) = pending.take()?;
            let directive = Rc::new(directive);
            self.directives.borrow_mut().push(Rc::clone(&directive));
            active = Some(Active(&self.directives, directive));
            Some(Ok(value))
        }))
    }

    /// The unchanged event, with the directives that are in effect.
    pub(crate) fn directed_output(&self) -> Output {
        let mut output = Output::same();
        for directive in self.directives.borrow().iter() {
            directive.apply(&mut output);
        }
        output
    }
}

/// Withdraws a directive when it is dropped.
struct Active<'a>(&'a RefCell<Vec<Rc<Directive>>>, Rc<Directive>);

impl Drop for Active<'_> {
    fn drop(&mut self) {
        self.0.borrow_mut().retain(|it| !Rc::ptr_eq(it, &self.1));
    }
}
