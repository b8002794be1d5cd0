//! Functions that read the event, direct its outputs, or write to the plugin's log.

use jaq_core::box_iter::{box_once, then};
use jaq_core::native::bome;
use jaq_core::{Exn, ValT, ValX};
use millrace_plugin::{AttributeEdit, Event, log};

use super::bytes::bytes_of;
use super::native::{Call, Function, Outputs};
use crate::context::Directive;
use crate::value::{Value, ValueResult};

/// Longest line that the host logs, in bytes.
const LINE_BYTES_MAX: usize = 4096;

pub(super) const FUNCTIONS: &[Function] = &[
    ("attr", 1, |mut call| {
        let (name, event) = (call.0.pop_var(), call.0.data().event);
        bome(name.text().map(|name| attribute(&event, name)))
    }),
    ("set_attr", 2, |mut call| {
        let (value, name) = (call.0.pop_var(), call.0.pop_var());
        direct(call, edit(&name, value))
    }),
    ("set_bytes", 1, |mut call| {
        let data = call.0.pop_var();
        let bytes = bytes_of(&data, call.0.data());
        direct(
            call,
            bytes.map(|bytes| Directive::Bytes(bytes.into_owned())),
        )
    }),
    ("delay", 1, |mut call| {
        let seconds = call.0.pop_var();
        direct(call, delay(&seconds))
    }),
    ("now", 0, |call| box_once(Ok(now(&call.0.data().event)))),
    ("debug_empty", 0, write_log),
    ("stderr_empty", 0, write_log),
];

/// `to(names)`. It collects all outputs of its argument, so `to("a", "b")` is a single output.
pub(super) const FILTERS: &[Function] = &[("to", 1, |mut call| {
    then(destinations(&mut call), |names| match names.is_empty() {
        true => Box::new(std::iter::empty()),
        false => direct(call, Ok(Directive::To(names))),
    })
})];

fn destinations<'a>(call: &mut Call<'a>) -> ValX<'a, Vec<String>, Value> {
    let (argument, scope) = call.0.pop_fun();
    let mut names = Vec::new();
    for value in argument.run((scope, call.1.clone())) {
        add_destinations(&mut names, &value?)?;
    }
    Ok(names)
}

/// Adds the names that one output of the argument of `to` holds, unless they are listed already.
pub(crate) fn add_destinations(names: &mut Vec<String>, value: &Value) -> ValueResult<()> {
    let listed = match value {
        Value::Array(array) => array.items(),
        single => std::slice::from_ref(single),
    };
    for name in listed {
        let Value::String(name) = name else {
            return Err(name.unexpected("the name of a destination"));
        };
        if !names.iter().any(|known| known == name.as_str()) {
            names.push(name.as_str().to_owned());
        }
    }
    Ok(())
}

/// `attr(name)`
pub(crate) fn attribute(event: &Event<'_>, name: &str) -> Value {
    event.attribute(name).map_or(Value::Null, Value::from)
}

/// `now`: when the broker accepted the event, in seconds.
pub(crate) fn now(event: &Event<'_>) -> Value {
    (event.accepted_at_ms() as f64 / 1000.0).into()
}

/// The directive of `delay(seconds)`.
pub(crate) fn delay(seconds: &Value) -> ValueResult<Directive> {
    // The cast turns a time in the past into no delay.
    let ms = (seconds.number()? * 1000.0).round() as u64;
    Ok(Directive::DelayMs(ms))
}

/// The directive of `set_attr(name; value)`.
pub(crate) fn edit(name: &Value, value: Value) -> ValueResult<Directive> {
    let value = match value {
        Value::Null => None,
        Value::Array(_) | Value::Object(_) => {
            return Err(value.unexpected("a string, number or boolean as an attribute"));
        }
        scalar => Some(scalar.into_string().text()?.to_owned()),
    };
    let name = name.text()?.to_owned();
    Ok(Directive::Edit(AttributeEdit { name, value }))
}

fn direct(call: Call<'_>, directive: ValueResult<Directive>) -> Outputs<'_> {
    let context = *call.0.data();
    then(directive.map_err(Exn::from), |it| {
        context.direct(it, call.1)
    })
}

fn write_log(call: Call<'_>) -> Outputs<'_> {
    log::info(&call.1.to_json(LINE_BYTES_MAX));
    Box::new(std::iter::empty())
}
