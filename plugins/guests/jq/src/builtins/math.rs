//! Functions of the C math library, under jq's names.

use jaq_core::native::bome;

use super::native::{Call, Function, Outputs, nullary};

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
    [acos acosh asin asinh atan atanh cbrt cos cosh exp exp10 exp2 expm1 fabs lgamma log log10
     log1p log2 rint sin sinh sqrt tan tanh tgamma trunc],
    [atan2 copysign fdim fmax fmin fmod hypot nextafter pow remainder],
    ("ilogb", 0, |call| of_input(call, |it| libm::ilogb(it).into())),
    ("scalbln", 2, |call| of_arguments(call, |it, power| libm::scalbn(it, power as i32))),
    ("nan", 0, |call| nullary(call, |_| Ok(f64::NAN.into()))),
    ("infinite", 0, |call| nullary(call, |_| Ok(f64::INFINITY.into()))),
    ("isnan", 0, |call| nullary(call, |it| Ok(it.number().is_ok_and(f64::is_nan).into()))),
);

#[inline(never)]
fn of_input(call: Call<'_>, function: fn(f64) -> f64) -> Outputs<'_> {
    bome(call.1.number().map(|it| function(it).into()))
}

#[inline(never)]
fn of_arguments(mut call: Call<'_>, function: fn(f64, f64) -> f64) -> Outputs<'_> {
    let (second, first) = (call.0.pop_var().number(), call.0.pop_var().number());
    bome(first.and_then(|first| Ok(function(first, second?).into())))
}
