//! Functions that change a value at paths. `rewrite` turns assignments into calls of them.

use std::iter::once;

use jaq_core::box_iter::box_once;
use jaq_core::native::bome;
use jaq_core::path::Opt;
use jaq_core::{ValT, ValX};

use super::native::{Call, Function, unary};
use crate::value::{Map, Value, ValueResult, bounds, clamp, position};

pub(super) const FUNCTIONS: &[Function] = &[
    ("setpath", 2, |mut call| {
        let (new, path) = (call.0.pop_var(), call.0.pop_var());
        match path.elements() {
            Ok(path) => box_once(change(call.1, path, &|_| Ok(new.clone()))),
            Err(error) => bome(Err(error)),
        }
    }),
    ("delpaths", 1, |call| unary(call, delpaths)),
];

pub(super) const FILTERS: &[Function] = &[
    ("!update", 2, |call| box_once(update(call))),
    ("!modify", 2, |call| box_once(modify(call))),
    ("del", 1, |call| box_once(del(call))),
    ("walk", 1, |mut call| {
        let (function, scope) = call.0.pop_fun();
        let apply = |value| function.run((scope.clone(), value));
        match walk_children(call.1, &apply) {
            Ok(value) => apply(value),
            Err(error) => box_once(Err(error)),
        }
    }),
];

/// The paths that the next argument selects in the input. All are found before any is changed.
fn selected<'a>(call: &mut Call<'a>) -> ValX<'a, impl Iterator<Item = Vec<Value>> + use<>, Value> {
    let (argument, scope) = call.0.pop_fun();
    let found = argument.paths((scope, (call.1.clone(), Default::default())));
    // jaq's lists are reversed, and share the steps of a common parent.
    let lists = found
        .map(|it| Ok(it?.1))
        .collect::<ValX<'a, Vec<_>, Value>>()?;
    Ok(lists.into_iter().map(|list| {
        let mut path: Vec<_> = list.iter().cloned().collect();
        path.reverse();
        path
    }))
}

/// Replaces the value at `path`, and creates its missing parents.
fn change<'a>(
    value: Value,
    path: &[Value],
    new: &dyn Fn(Value) -> ValX<'a, Value>,
) -> ValX<'a, Value> {
    match path {
        [] => new(value),
        [step, rest @ ..] => {
            value.map_index(step, Opt::Essential, |it| once(change(it, rest, new)))
        }
    }
}

/// `path |= new`, for one path and a function with one output.
pub(crate) fn update_path(
    value: Value,
    path: &[Value],
    new: &dyn Fn(Value) -> ValueResult,
) -> ValueResult {
    let changed = change(value, path, &|old| Ok(new(old)?));
    changed.map_err(|exception| exception.get_err().ok().expect("`new` raises only errors"))
}

fn get(value: &Value, path: &[Value]) -> ValueResult {
    path.iter().try_fold(value.clone(), Value::index)
}

/// `paths |= f`, where `f` has one output. It owns the old value, so appending copies nothing.
fn update(mut call: Call<'_>) -> ValX<'_, Value> {
    let (function, scope) = call.0.pop_fun();
    let new = |old| {
        function
            .run((scope.clone(), old))
            .next()
            .unwrap_or(Ok(Value::Null))
    };
    selected(&mut call)?.try_fold(call.1, |value, path| change(value, &path, &new))
}

/// `paths |= f` for any `f`. The paths for which it has no output are deleted at the end.
fn modify(mut call: Call<'_>) -> ValX<'_, Value> {
    let (function, scope) = call.0.pop_fun();
    let (paths, mut value, mut deleted) = (selected(&mut call)?, call.1, Vec::new());
    for path in paths {
        let new = function.run((scope.clone(), get(&value, &path)?)).next();
        match new.transpose()? {
            Some(new) => value = change(value, &path, &|_| Ok(new.clone()))?,
            None => deleted.push(path),
        }
    }
    Ok(delete_paths(value, deleted)?)
}

fn del(mut call: Call<'_>) -> ValX<'_, Value> {
    // `del(.. | .key?)` selects a missing key in most objects, which then need no copy.
    let paths = selected(&mut call)?;
    let paths: Vec<_> = paths.filter(|path| !is_missing(&call.1, path)).collect();
    Ok(delete_paths(call.1, paths)?)
}

fn is_missing(value: &Value, path: &[Value]) -> bool {
    let [parent @ .., key] = path else {
        return false;
    };
    get(value, parent).is_ok_and(|parent| parent.lacks_member(key))
}

/// Walks the elements or members of `value`. A member keeps only the first output.
fn walk_children<'a, I: Iterator<Item = ValX<'a, Value>>>(
    value: Value,
    apply: &impl Fn(Value) -> I,
) -> ValX<'a, Value> {
    match &value {
        Value::Array(array) => {
            let mut elements = Vec::with_capacity(array.items().len());
            for element in array.items() {
                for output in apply(walk_children(element.clone(), apply)?) {
                    elements.push(output?);
                }
            }
            Ok(elements.into())
        }
        _ => value.map_values(Opt::Optional, |member| {
            let first = walk_children(member, apply).map(|it| apply(it).next());
            first.unwrap_or_else(|error| Some(Err(error))).into_iter()
        }),
    }
}

fn delpaths(value: Value, paths: Value) -> ValueResult {
    let paths = paths.elements()?.iter().map(Value::elements);
    without(value, paths.collect::<ValueResult<_>>()?)
}

/// Deletes all `paths` at once.
pub(crate) fn delete_paths(value: Value, paths: Vec<Vec<Value>>) -> ValueResult {
    without(value, paths.iter().map(Vec::as_slice).collect())
}

fn without(mut value: Value, paths: Vec<&[Value]>) -> ValueResult {
    let is_kept = delete(&mut value, &paths)?;
    Ok(if is_kept { value } else { Value::Null })
}

/// Deletes all `paths` at once, so that no deletion shifts the indices of another. Returns whether
/// `value` itself stays.
fn delete(value: &mut Value, paths: &[&[Value]]) -> ValueResult<bool> {
    if paths.iter().any(|path| path.is_empty()) {
        return Ok(false);
    }
    if paths.is_empty() {
        return Ok(true);
    }
    let count = match &*value {
        Value::Null => return Ok(true),
        Value::Array(array) => array.items().len(),
        Value::Object(object) => object.items().len(),
        scalar => return Err(scalar.not_indexable(&paths[0][0])),
    };
    let mut by_child = vec![Vec::new(); count];
    for path in paths {
        distribute(value, path, &mut by_child)?;
    }
    let mut by_child = by_child.iter();
    let mut outcome = Ok(true);
    let mut keep = |child: &mut Value| {
        let paths = by_child.next().map_or(&[][..], Vec::as_slice);
        delete(child, paths).unwrap_or_else(|error| {
            outcome = Err(error);
            true
        })
    };
    match value {
        Value::Array(array) => array.items_mut().retain_mut(keep),
        Value::Object(object) => Map::retain(object.items_mut(), |_, child| keep(child)),
        _ => {}
    }
    outcome
}

/// Adds the rest of `path` to the lists of the children that its first step selects.
fn distribute<'a>(
    parent: &Value,
    path: &'a [Value],
    by_child: &mut [Vec<&'a [Value]>],
) -> ValueResult<()> {
    let selected = match (parent, &path[0]) {
        (Value::Object(object), Value::String(key)) => object.items().get_index_of(key),
        (Value::Array(_), Value::Number(index)) => position(index, by_child.len()),
        (Value::Array(_), Value::Object(slice)) => {
            let range = clamp(bounds(slice.items()), by_child.len())?;
            if path.len() > 1 {
                return distribute(parent, &path[1..], &mut by_child[range]);
            }
            by_child[range].iter_mut().for_each(|paths| paths.push(&[]));
            None
        }
        (_, step) => return Err(parent.not_indexable(step)),
    };
    if let Some(paths) = selected.and_then(|at| by_child.get_mut(at)) {
        paths.push(&path[1..]);
    }
    Ok(())
}
