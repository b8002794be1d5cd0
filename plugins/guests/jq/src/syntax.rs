//! Helpers for the syntax tree of jaq.

use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::{BinaryOp, Pattern, Term};
use jaq_core::path::Part;

/// An error in an expression.
pub(crate) struct Mistake<'a> {
    /// A slice of the expression that begins at the error.
    pub(crate) at: &'a str,
    pub(crate) message: String,
}

impl<'a> Mistake<'a> {
    pub(crate) fn new(at: &'a str, message: impl Into<String>) -> Self {
        let message = message.into();
        Self { at, message }
    }
}

/// The terms directly inside a term.
#[derive(Default)]
pub(crate) struct Children<'t, 'a> {
    /// Those whose outputs are passed on one at a time.
    pub(crate) streams: Vec<&'t mut Term<&'a str>>,
    /// Those whose outputs are consumed: elements, conditions, operands and arguments.
    pub(crate) values: Vec<&'t mut Term<&'a str>>,
}

impl<'t, 'a> Children<'t, 'a> {
    pub(crate) fn all(self) -> impl Iterator<Item = &'t mut Term<&'a str>> {
        self.streams.into_iter().chain(self.values)
    }
}

pub(crate) fn children<'t, 'a>(term: &'t mut Term<&'a str>) -> Children<'t, 'a> {
    let mut children = Children::default();
    let Children { streams, values } = &mut children;
    match term {
        Term::Id | Term::Recurse | Term::Num(_) | Term::Var(_) | Term::Break(_) => {}
        Term::Call(_, arguments) => values.extend(arguments),
        Term::Def(definitions, rest) => {
            streams.extend(definitions.iter_mut().map(|it| &mut it.body));
            streams.push(rest);
        }
        Term::Str(_, parts) => values.extend(parts.iter_mut().filter_map(|part| match part {
            StrPart::Term(term) => Some(term),
            _ => None,
        })),
        Term::Arr(elements) => values.extend(elements.as_deref_mut()),
        Term::Obj(members) => {
            for (key, value) in members {
                values.push(key);
                values.extend(value);
            }
        }
        Term::Neg(operand) => values.push(operand),
        Term::BinOp(left, BinaryOp::Pipe(None) | BinaryOp::Comma | BinaryOp::Alt, right) => {
            streams.extend([&mut **left, right]);
        }
        Term::BinOp(source, BinaryOp::Pipe(Some(pattern)), rest) => {
            values.push(source);
            pattern_keys(pattern, values);
            streams.push(rest);
        }
        Term::BinOp(left, _, right) => values.extend([&mut **left, right]),
        Term::Label(_, body) => streams.push(body),
        Term::Fold(_, source, pattern, arguments) => {
            values.push(source);
            pattern_keys(pattern, values);
            let mut arguments = arguments.iter_mut();
            values.extend(arguments.by_ref().take(2));
            streams.extend(arguments);
        }
        Term::TryCatch(body, handler) => {
            streams.push(body);
            streams.extend(handler.as_deref_mut());
        }
        Term::IfThenElse(branches, otherwise) => {
            for (condition, then) in branches {
                values.push(condition);
                streams.push(then);
            }
            streams.extend(otherwise.as_deref_mut());
        }
        Term::Path(base, path) => {
            streams.push(base);
            values.extend(
                path.0
                    .iter_mut()
                    .flat_map(|(part, _)| indices(part))
                    .flatten(),
            );
        }
    }
    children
}

pub(crate) fn indices<T>(part: &mut Part<T>) -> [Option<&mut T>; 2] {
    match part {
        Part::Index(index) => [Some(index), None],
        Part::Range(start, end) => [start.as_mut(), end.as_mut()],
    }
}

/// Collects the keys of a destructuring pattern, which can be computed.
fn pattern_keys<'t, 'a>(pattern: &'t mut Pattern<&'a str>, keys: &mut Vec<&'t mut Term<&'a str>>) {
    match pattern {
        Pattern::Var(_) => {}
        Pattern::Arr(elements) => elements.iter_mut().for_each(|it| pattern_keys(it, keys)),
        Pattern::Obj(members) => {
            for (key, value) in members {
                keys.push(key);
                pattern_keys(value, keys);
            }
        }
    }
}

/// The text of a string without escapes or interpolation.
pub(crate) fn literal<'a>(term: &Term<&'a str>) -> Option<&'a str> {
    match term {
        Term::Str(None, parts) => match parts[..] {
            [StrPart::Str(text)] => Some(text),
            _ => None,
        },
        _ => None,
    }
}
