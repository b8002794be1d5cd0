//! The form of the tables of native functions.

use jaq_core::native::{Fun, bome, v};
use jaq_core::{Bind, Cv, Native, RunPtr, ValXs};

use crate::context::Types;
use crate::value::{Value, ValueResult};

/// A function's name, its number of arguments, and its implementation.
pub(super) type Function = (&'static str, usize, RunPtr<Types>);

/// The context of a call with its arguments, and the input.
pub(super) type Call<'a> = Cv<'a, Types>;

pub(super) type Outputs<'a> = ValXs<'a, Value>;

pub(super) fn bind(&(name, arity, run): &Function) -> Fun<Types> {
    (name, v(arity), Native::<Types>::new(run))
}

/// Binds a function that evaluates its arguments itself.
pub(super) fn bind_filter(&(name, arity, run): &Function) -> Fun<Types> {
    (
        name,
        vec![Bind::Fun(()); arity].into(),
        Native::<Types>::new(run),
    )
}

/// Runs a function of the input alone.
#[inline(never)]
pub(super) fn nullary(call: Call<'_>, run: fn(Value) -> ValueResult) -> Outputs<'_> {
    bome(run(call.1))
}

/// Runs a function of the input and one argument.
#[inline(never)]
pub(super) fn unary(mut call: Call<'_>, run: fn(Value, Value) -> ValueResult) -> Outputs<'_> {
    bome(run(call.1, call.0.pop_var()))
}
