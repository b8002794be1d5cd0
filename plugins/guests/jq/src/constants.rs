//! Builds the lookup tables of an expression once.
//!
//! jaq builds a literal at each use, and recurses once for each of its items. A table of some
//! hundred items would exhaust the stack.

use jaq_core::ValT;
use jaq_core::load::Arena;
use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::{BinaryOp, Term};

use crate::syntax::children;
use crate::value::Value;

/// Fewest items of a table. Shorter literals stay, so that `to(["a", "b"])` can be checked.
const ITEMS_MIN: usize = 8;

/// Replaces each large literal array or object by a variable, and returns their names and values.
pub(crate) fn extract<'a>(term: &mut Term<&'a str>, names: &'a Arena) -> Vec<(&'a str, Value)> {
    let (mut pending, mut tables) = (vec![term], Vec::new());
    while let Some(term) = pending.pop() {
        if let Some(table) = constant(term).filter(is_large) {
            // No variable of the expression can have this name.
            let name = names.alloc(format!("${}", tables.len())).as_str();
            tables.push((name, table));
            *term = Term::Var(name);
        } else {
            pending.extend(children(term).all());
        }
    }
    tables
}

fn is_large(value: &Value) -> bool {
    match value {
        Value::Array(array) => array.items().len() >= ITEMS_MIN,
        Value::Object(object) => object.items().len() >= ITEMS_MIN,
        _ => false,
    }
}

/// The value of a term that consists of literals.
pub(crate) fn constant(term: &Term<&str>) -> Option<Value> {
    match term {
        Term::Num(number) => Value::from_num(number).ok(),
        Term::Neg(number) if matches!(**number, Term::Num(_)) => (-constant(number)?).ok(),
        Term::Call("null", arguments) if arguments.is_empty() => Some(Value::Null),
        Term::Call(name, arguments) if arguments.is_empty() => name.parse().ok().map(Value::Bool),
        Term::Str(None, parts) => {
            let mut text = String::new();
            for part in parts {
                match part {
                    StrPart::Str(plain) => text.push_str(plain),
                    StrPart::Char(escaped) => text.push(*escaped),
                    StrPart::Term(_) => return None,
                }
            }
            Some(text.into())
        }
        Term::Arr(listed) => {
            let (mut pending, mut elements) = (Vec::from_iter(listed.as_deref()), Vec::new());
            while let Some(term) = pending.pop() {
                match term {
                    Term::BinOp(left, BinaryOp::Comma, right) => pending.extend([&**right, left]),
                    element => elements.push(constant(element)?),
                }
            }
            Some(elements.into())
        }
        Term::Obj(listed) => {
            let mut members = Vec::new();
            for (key, value) in listed {
                members.push((constant(key)?, constant(value.as_ref()?)?));
            }
            Value::from_map(members).ok()
        }
        _ => None,
    }
}
