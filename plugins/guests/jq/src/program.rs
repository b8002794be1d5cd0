//! Compiles an expression, and locates its errors.

use std::collections::BTreeSet;

use jaq_core::compile::Undefined;
use jaq_core::load::parse::{Def, Term};
use jaq_core::load::{Arena, File, Loader};
use jaq_core::{Compiler, Filter, Vars};

use crate::context::Types;
use crate::data::Needs;
use crate::direct::Direct;
use crate::parser::Source;
use crate::projection::Projection;
use crate::regex::Regexes;
use crate::rewrite::rewrite;
use crate::syntax::{Mistake, children};
use crate::value::Value;
use crate::{analysis, builtins, constants};

/// A compiled expression.
pub(crate) struct Program {
    /// The first step, if it is a projection.
    pub(crate) projection: Option<Projection>,
    /// The other steps, if there are any.
    pub(crate) evaluator: Option<Evaluator>,
    pub(crate) needs: Needs,
    /// The values of the filter's global variables.
    pub(crate) constants: Vars<Value>,
    /// The attributes that a run needs.
    pub(crate) attributes: Vec<String>,
    pub(crate) regexes: Regexes,
}

/// How the steps of an expression are evaluated.
pub(crate) enum Evaluator {
    Direct(Direct),
    Interpreter(Filter<Types>),
}

/// Compiles a term with its lookup tables for direct evaluation, or leaves it to the interpreter.
pub(crate) type CompileDirect = fn(&Term<&str>, &[(&str, Value)]) -> Option<Direct>;

impl Program {
    /// Compiles `code`. An error begins with `line L, column C: `, which editors parse.
    pub(crate) fn compile(
        code: &str,
        destinations: &[String],
        compile_direct: CompileDirect,
    ) -> Result<Self, String> {
        let arena = Arena::default();
        let (source, mut regexes) = (Source::new(code, &arena), Regexes::default());
        let compiled = source.parse().and_then(|mut term| {
            let tables = constants::extract(&mut term, &arena);
            let attributes = analysis::check(&mut term, destinations, &mut regexes)?;
            let (projection, rest) = Projection::split(term);

            let mut evaluator = None;
            if let Some(mut rest) = rest {
                rewrite(&mut rest, &arena);
                evaluator = Some(match compile_direct(&rest, &tables) {
                    Some(direct) => Evaluator::Direct(direct),
                    None => {
                        let names = tables.iter().map(|(name, _)| *name).collect();
                        Evaluator::Interpreter(link(&source, rest, names)?)
                    }
                });
            }

            let needs = match (&projection, &evaluator) {
                (Some(projection), _) => projection.needs(),
                (None, Some(Evaluator::Direct(direct))) => direct.needs(),
                (None, _) => Needs::Everything,
            };
            Ok(Self {
                projection,
                evaluator,
                needs,
                constants: Vars::new(tables.into_iter().map(|(_, table)| table)),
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
    mut body: Term<&'a str>,
    globals: Vec<&'a str>,
) -> Result<Filter<Types>, Mistake<'a>> {
    let (library, natives) = builtins::library();
    let mut definitions = used_definitions(library, &mut body);
    // The loader takes a parsed term only as a definition.
    let (name, args) = ("_expression", Vec::new());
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

/// Keeps the definitions that `body` can reach. Compiling the others would slow down every start.
fn used_definitions<'a>(library: Vec<Def<&'a str>>, body: &mut Term<&'a str>) -> Vec<Def<&'a str>> {
    let mut calls = BTreeSet::new();
    add_calls(body, &mut calls);

    // A definition can call only itself and earlier ones, so one pass backwards finds them all.
    let mut used = Vec::new();
    for mut definition in library.into_iter().rev() {
        if calls.contains(&(definition.name, definition.args.len())) {
            add_calls(&mut definition.body, &mut calls);
            used.push(definition);
        }
    }
    used.reverse();
    used
}

/// Adds the name and arity of each function that `term` calls.
fn add_calls<'a>(term: &mut Term<&'a str>, calls: &mut BTreeSet<(&'a str, usize)>) {
    let mut pending = vec![term];
    while let Some(term) = pending.pop() {
        match term {
            Term::Call(name, arguments) => _ = calls.insert((*name, arguments.len())),
            Term::Str(Some(format), _) => _ = calls.insert((*format, 0)),
            _ => {}
        }
        pending.extend(children(term).all());
    }
}

fn undefined(name: &str, kind: &Undefined) -> String {
    match (name, kind) {
        ("env" | "$ENV", _) => format!("{name} is not available: a plugin has no environment"),
        ("input" | "inputs", _) => format!("{name} is not available: `.` is the only input"),
        (_, Undefined::Filter(arity)) => format!("unknown function {name}/{arity}"),
        _ => format!("unknown {} {name}", kind.as_str()),
    }
}
