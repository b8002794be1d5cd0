//! Functions of the C math library, under jq's names.

use jaq_core::native::bome;

use super::native::{Call, Function, Outputs, nullary};
use crate::value::Value;

/// Builds the table: functions of the input, functions of two arguments, and others.
macro_rules! functions {
    ([$($one:ident)*], [$($two:ident)*], $($other:expr,)*) => {
        &[
            $((stringify!($one), 0, |call| of_input(call, libm::$one)),)*
            $((stringify!($two), 2, |call| of_arguments(call, libm::$two)),)*
            $($other,)*
        ]
    };
}

pub(super) const FUNCTIONS: &[Function] = functions!(
    [acos acosh asin asinh atan atanh cbrt cos cosh exp exp2 expm1 fabs lgamma log log10
     log1p log2 rint sin sinh sqrt tan tanh tgamma trunc],
    [atan2 copysign fdim fmax fmin fmod hypot nextafter remainder],
    ("pow", 2, |call| of_arguments(call, pow)),
    ("exp10", 0, |call| of_input(call, |it| pow(10.0, it))),
    ("floor", 0, |call| rounded(call, libm::floor)),
    ("ceil", 0, |call| rounded(call, libm::ceil)),
    ("round", 0, |call| rounded(call, libm::round)),
    ("ilogb", 0, |call| of_input(call, |it| libm::ilogb(it).into())),
    ("scalbln", 2, |call| of_arguments(call, |it, power| libm::scalbn(it, power as i32))),
    ("nan", 0, |call| nullary(call, |_| Ok(f64::NAN.into()))),
    ("infinite", 0, |call| nullary(call, |_| Ok(f64::INFINITY.into()))),
    ("isnan", 0, |call| nullary(call, |it| Ok(it.number().is_ok_and(f64::is_nan).into()))),
);

/// libm misses some powers of ten by one bit, which would show in amounts of money.
fn pow(base: f64, exponent: f64) -> f64 {
    let exact = (base == 10.0).then(|| format!("1e{exponent}").parse().ok());
    exact.flatten().unwrap_or_else(|| libm::pow(base, exponent))
}

/// Keeps a large integer exact.
fn rounded(call: Call<'_>, function: fn(f64) -> f64) -> Outputs<'_> {
    match &call.1 {
        Value::Number(number) if number.is_integer() => bome(Ok(call.1)),
        _ => of_input(call, function),
    }
}

#[inline(never)]
fn of_input(call: Call<'_>, function: fn(f64) -> f64) -> Outputs<'_> {
    bome(call.1.number().map(|it| function(it).into()))
}

#[inline(never)]
fn of_arguments(mut call: Call<'_>, function: fn(f64, f64) -> f64) -> Outputs<'_> {
    let (second, first) = (call.0.pop_var().number(), call.0.pop_var().number());
    bome(first.and_then(|first| Ok(function(first, second?).into())))
}
