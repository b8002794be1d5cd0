//! Compiles an expression, and locates its errors.

use jaq_core::compile::Undefined;
use jaq_core::load::parse::{Def, Term};
use jaq_core::load::{Arena, File, Loader};
use jaq_core::{Compiler, Filter, Vars};

use crate::context::Types;
use crate::parser::Source;
use crate::projection::Projection;
use crate::regex::Regexes;
use crate::rewrite::rewrite;
use crate::syntax::Mistake;
use crate::value::Value;
use crate::{analysis, builtins, constants};

/// A compiled expression.
pub(crate) struct Program {
    /// The first step, if it is a projection.
    pub(crate) projection: Option<Projection>,
    /// The other steps, if there are any.
    pub(crate) filter: Option<Filter<Types>>,
    /// The values of the filter's global variables.
    pub(crate) constants: Vars<Value>,
    /// The attributes that a run needs.
    pub(crate) attributes: Vec<String>,
    pub(crate) regexes: Regexes,
}

impl Program {
    /// Compiles `code`. An error begins with `line L, column C: `, which editors parse.
    pub(crate) fn compile(code: &str, destinations: &[String]) -> Result<Self, String> {
        let arena = Arena::default();
        let (source, mut regexes) = (Source::new(code, &arena), Regexes::default());
        let compiled = source.parse().and_then(|mut term| {
            let (names, values): (Vec<_>, Vec<_>) =
                constants::extract(&mut term, &arena).into_iter().unzip();
            let attributes = analysis::check(&mut term, destinations, &mut regexes)?;
            let (projection, mut rest) = Projection::split(term);
            rest.iter_mut().for_each(|rest| rewrite(rest, &arena));
            Ok(Self {
                projection,
                filter: rest.map(|rest| link(&source, rest, names)).transpose()?,
                constants: Vars::new(values),
                attributes,
                regexes,
            })
        });
        compiled.map_err(|Mistake { at, message }| {
            let before = &code[..source.offset(at).unwrap_or(0)];
            let line = before.split('\n').count();
            let column = before.chars().rev().take_while(|it| *it != '\n').count() + 1;
            format!("line {line}, column {column}: {message}")
        })
    }
}

/// Resolves the names in `body`, which is a part of `source`.
fn link<'a>(
    source: &Source<'a>,
    body: Term<&'a str>,
    globals: Vec<&'a str>,
) -> Result<Filter<Types>, Mistake<'a>> {
    let (library, natives) = builtins::library();
    // The loader takes a parsed term only as a definition.
    let (name, args) = ("_expression", Vec::new());
    let mut definitions: Vec<Def<&str>> = library;
    definitions.push(Def { name, args, body });
    let (arena, main) = (
        Arena::default(),
        File {
            code: name,
            path: (),
        },
    );
    let invalid = || Mistake::new(source.code, "the expression is invalid");
    let modules = Loader::new(definitions).load(&arena, main);
    let compiler = Compiler::default()
        .with_funs(natives)
        .with_global_vars(globals);
    compiler
        .compile(modules.map_err(|_| invalid())?)
        .map_err(|files| {
            let errors = files.iter().flat_map(|(_, errors)| errors);
            let Some((name, kind)) = errors.min_by_key(|(name, _)| name.as_ptr()) else {
                return invalid();
            };
            let at = &source.code[source.offset(name).unwrap_or(0)..];
            Mistake::new(at, undefined(name, kind))
        })
}

fn undefined(name: &str, kind: &Undefined) -> String {
    match (name, kind) {
        ("env" | "$ENV", _) => format!("{name} is not available: a plugin has no environment"),
        ("input" | "inputs", _) => format!("{name} is not available: `.` is the only input"),
        (_, Undefined::Filter(arity)) => format!("unknown function {name}/{arity}"),
        _ => format!("unknown {} {name}", kind.as_str()),
    }
}
