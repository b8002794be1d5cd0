//! Checks how an expression uses the event functions, checks its literal patterns and date formats,
//! and finds the attributes that it reads.

use jaq_core::load::parse::{BinaryOp, Def, Term};
use millrace_plugin::Problem;

use crate::builtins;
use crate::constants::constant;
use crate::data::MEDIA_TYPE;
use crate::regex::{Reads, Regexes};
use crate::syntax::{Children, Mistake, children, literal};
use crate::value::Value;

/// Most attributes that the host passes to a plugin.
const ATTRIBUTES_MAX: usize = 64;

/// Checks a parsed expression, and returns the names of the attributes that a run needs.
pub(crate) fn check<'a>(
    term: &mut Term<&'a str>,
    destinations: &[String],
    regexes: &mut Regexes,
) -> Result<Vec<String>, Mistake<'a>> {
    let mut analysis = Analysis {
        destinations,
        regexes,
        attributes: vec![MEDIA_TYPE.to_owned()],
        scope: Vec::new(),
    };
    analysis.stream(term)?;
    Ok(analysis.attributes)
}

/// The first call in a term that directs outputs, itself or through a definition.
type Directs<'a> = Option<&'a str>;

struct Analysis<'a, 'd> {
    destinations: &'d [String],
    regexes: &'d mut Regexes,
    attributes: Vec<String>,
    /// The expression's own functions: name, arity, and whether they direct outputs.
    scope: Vec<(&'a str, usize, bool)>,
}

impl<'a> Analysis<'a, '_> {
    /// Checks a term whose outputs are passed on one at a time, so that directives reach them.
    fn stream(&mut self, term: &mut Term<&'a str>) -> Result<Directs<'a>, Mistake<'a>> {
        let Children { streams, values } = match term {
            Term::Call(name, arguments) => return self.call(name, arguments),
            Term::Def(definitions, rest) => return self.definitions(definitions, rest),
            other => children(other),
        };
        values.into_iter().try_for_each(|term| self.value(term))?;
        let mut streams = streams.into_iter();
        streams.try_fold(None, |first, term| Ok(first.or(self.stream(term)?)))
    }

    /// Checks a term whose outputs are consumed, where a directive would be lost.
    fn value(&mut self, term: &mut Term<&'a str>) -> Result<(), Mistake<'a>> {
        let Some(name) = self.stream(term)? else {
            return Ok(());
        };
        let message = format!(
            "{name} applies to outputs, so it cannot be inside an array, object, condition, \
             operand or argument; make it a step of its own, as in `.[] | {name}(…)`"
        );
        Err(Mistake::new(name, message))
    }

    fn definitions(
        &mut self,
        definitions: &mut [Def<&'a str>],
        rest: &mut Term<&'a str>,
    ) -> Result<Directs<'a>, Mistake<'a>> {
        let outer = self.scope.len();
        for definition in definitions {
            let own = self.scope.len();
            self.scope
                .push((definition.name, definition.args.len(), false));
            self.scope
                .extend(definition.args.iter().map(|name| (*name, 0, false)));
            if self.stream(&mut definition.body)?.is_some() {
                // Its recursive calls direct outputs too.
                self.scope[own].2 = true;
                self.stream(&mut definition.body)?;
            }
            self.scope.truncate(own + 1);
        }
        let directs = self.stream(rest);
        self.scope.truncate(outer);
        directs
    }

    fn call(
        &mut self,
        name: &'a str,
        arguments: &mut [Term<&'a str>],
    ) -> Result<Directs<'a>, Mistake<'a>> {
        arguments.iter_mut().try_for_each(|term| self.value(term))?;
        let is_called = |own: &&(&str, usize, bool)| own.0 == name && own.1 == arguments.len();
        if let Some((.., directs)) = self.scope.iter().rfind(is_called) {
            return Ok(directs.then_some(name));
        }
        match (name, &*arguments) {
            ("attr", [attribute]) => return self.read(name, attribute).map(|()| None),
            ("set_attr", [attribute, _]) | ("del_attr", [attribute]) => {
                literal(attribute).map_or(Ok(()), |attribute| check_edit(name, attribute))?;
            }
            ("to", [names]) => self.check_destinations(names)?,
            ("delay" | "set_bytes", [_]) => {}
            _ => {
                let checked = self.check_literals(name, arguments);
                return checked.map(|()| None).map_err(|it| Mistake::new(name, it));
            }
        }
        Ok(Some(name))
    }

    /// Refuses a literal pattern or date format that would fail on every event.
    fn check_literals(&mut self, name: &str, arguments: &[Term<&'a str>]) -> Result<(), String> {
        let flags = match (name, arguments) {
            ("test" | "match" | "capture" | "scan" | "splits", [_]) | ("sub" | "gsub", [_, _]) => {
                Some(Value::Null)
            }
            ("test" | "match" | "capture" | "scan" | "splits" | "split", [_, flags])
            | ("sub" | "gsub", [_, _, flags]) => constant(flags),
            ("strftime" | "strflocaltime" | "strptime", [format]) => {
                let Some(Value::String(format)) = constant(format) else {
                    return Ok(());
                };
                return builtins::check_date_format(format.as_str());
            }
            _ => return Ok(()),
        };
        let (pattern, flags) = match constant(&arguments[0]) {
            Some(Value::Array(pair)) => (
                pair.items().first().cloned(),
                pair.items().get(1).cloned().or(flags),
            ),
            pattern => (pattern, flags),
        };
        let Some(flags) = flags else {
            return Ok(());
        };
        // Without a literal pattern, this checks the flags.
        let pattern = pattern.unwrap_or_default();
        let texts = [&pattern, &flags].map(|it| it.text().unwrap_or_default());
        let reads = match name {
            "match" | "scan" => Reads::AllGroups,
            "capture" | "sub" | "gsub" => Reads::NamedGroups,
            _ => Reads::Nothing,
        };
        self.regexes.add_literal(texts[0], texts[1], reads)
    }

    fn read(&mut self, call: &'a str, attribute: &Term<&'a str>) -> Result<(), Mistake<'a>> {
        let message = "attr needs a literal name, as in `attr(\"type\")`";
        let name = literal(attribute).ok_or_else(|| Mistake::new(call, message))?;
        check_name(name)?;
        if !self.attributes.iter().any(|known| known == name) {
            self.attributes.push(name.to_owned());
        }
        if self.attributes.len() > ATTRIBUTES_MAX {
            let message = format!("at most {} attributes can be read", ATTRIBUTES_MAX - 1);
            return Err(Mistake::new(name, message));
        }
        Ok(())
    }

    /// Checks the literal names that an argument of `to` can yield. The host checks the others.
    fn check_destinations(&self, names: &Term<&'a str>) -> Result<(), Mistake<'a>> {
        match names {
            Term::Arr(Some(names)) => self.check_destinations(names),
            Term::BinOp(left, BinaryOp::Comma | BinaryOp::Alt, right) => {
                self.check_destinations(left)?;
                self.check_destinations(right)
            }
            Term::IfThenElse(branches, otherwise) => {
                let mut results = branches.iter().map(|it| &it.1).chain(otherwise.as_deref());
                results.try_for_each(|names| self.check_destinations(names))
            }
            _ => literal(names).map_or(Ok(()), |name| {
                Problem::unless_declared("", name, self.destinations)
                    .map_err(|mut problems| Mistake::new(name, problems.remove(0).message))
            }),
        }
    }
}

fn check_name(name: &str) -> Result<(), Mistake<'_>> {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let message = match name {
        "data" => "data is not an attribute; `.` is the data",
        _ if name.len() <= 64 && name.bytes().all(is_allowed) => return Ok(()),
        _ => "an attribute name has 1 to 64 lower-case letters and digits",
    };
    Err(Mistake::new(name, message))
}

fn check_edit<'a>(function: &str, name: &'a str) -> Result<(), Mistake<'a>> {
    let reason = match (function, name) {
        (_, "id" | "specversion") => "read-only",
        ("del_attr", "source" | "type") => "required",
        _ => return check_name(name),
    };
    Err(Mistake::new(
        name,
        format!("the attribute {name} is {reason}"),
    ))
}
