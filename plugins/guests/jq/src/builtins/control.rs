//! Functions on the flow of outputs. `rewrite` calls those whose names begin with `!`.

use std::iter::from_fn;
use std::mem::take;

use jaq_core::box_iter::{BoxIter, box_once};
use jaq_core::native::Fun;
use jaq_core::{Bind, Exn, Native};

use super::native::{Call, Function};
use crate::context::Types;
use crate::value::Value;

pub(super) const FUNCTIONS: &[Function] = &[
    // `try` does not catch this.
    ("halt_error", 0, |call| {
        call.0.data().halted_with.replace(Some(call.1));
        box_once(Err(Exn::halt(1)))
    }),
    ("!allocate", 0, |call| {
        let mut states = call.0.data().states.borrow_mut();
        states.push(call.1);
        box_once(Ok((states.len() - 1).into()))
    }),
    ("!load", 1, |mut call| {
        let index = state_index(&mut call);
        box_once(Ok(take(&mut call.0.data().states.borrow_mut()[index])))
    }),
    ("!store", 1, |mut call| {
        let index = state_index(&mut call);
        call.0.data().states.borrow_mut()[index] = call.1.clone();
        box_once(Ok(call.1))
    }),
];

/// The functions that also work on paths.
pub(super) fn transparent() -> [Fun<Types>; 3] {
    let until_error = Native::<Types>::new(|mut call| {
        let (body, scope) = call.0.pop_fun();
        until_error(body.run((scope, call.1)))
    })
    .with_paths(|mut call| {
        let (body, scope) = call.0.pop_fun();
        until_error(body.paths((scope, call.1)))
    });
    let last = Native::<Types>::new(|mut call| {
        let (body, scope) = call.0.pop_fun();
        box_once(
            body.run((scope, call.1))
                .try_fold(Value::Null, |_, next| next),
        )
    })
    .with_paths(|mut call| {
        let (body, scope) = call.0.pop_fun();
        let last = body
            .paths((scope, call.1))
            .try_fold(None, |_, next| next.map(Some));
        Box::new(last.transpose().into_iter())
    });
    let variable = Native::<Types>::new(|mut call| box_once(Ok(call.0.pop_var())));
    let variable = variable.with_paths(|mut call| {
        let value = call.0.pop_var();
        box_once(match value.is_identical(&call.1.0) {
            true => Ok(call.1),
            false => Err(value.unexpected("a path").into()),
        })
    });
    [
        ("!until_error", [Bind::Fun(())].into(), until_error),
        ("!last", [Bind::Fun(())].into(), last),
        ("!variable", [Bind::Var(())].into(), variable),
    ]
}

fn state_index(call: &mut Call<'_>) -> usize {
    call.0.pop_var().number().map_or(0, |it| it as usize)
}

/// Drops the body of a `try` at its error, which ends its directives before the handler runs.
fn until_error<'a, T: 'a, E: 'a>(body: BoxIter<'a, Result<T, E>>) -> BoxIter<'a, Result<T, E>> {
    let mut body = Some(body);
    Box::new(from_fn(move || {
        let next = body.as_mut()?.next();
        if !matches!(next, Some(Ok(_))) {
            body = None;
        }
        next
    }))
}
