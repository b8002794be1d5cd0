//! Compiles an expression, and locates its errors.

use jaq_core::compile::Undefined;
use jaq_core::load::lex::Token;
use jaq_core::load::parse::{Def, Expect, Term};
use jaq_core::load::{self, Arena, File, Lexer, Loader, Parser};
use jaq_core::{Compiler, Filter, Vars};

use crate::analysis::{self, Mistake};
use crate::context::Types;
use crate::projection::Projection;
use crate::value::Value;
use crate::{builtins, constants};

/// Deepest nesting of brackets. The parser recurses, and must not exhaust the stack.
const BRACKETS_MAX: usize = 128;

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
}

impl Program {
    /// Compiles `code`. An error begins with `line L, column C: `, which editors parse.
    pub(crate) fn compile(code: &str, destinations: &[String]) -> Result<Self, String> {
        let arena = Arena::default();
        let compiled = parse(code).and_then(|mut term| {
            let (names, values): (Vec<_>, Vec<_>) =
                constants::extract(&mut term, &arena).into_iter().unzip();
            let attributes = analysis::check(&mut term, destinations)?;
            let (projection, rest) = Projection::split(term);
            Ok(Self {
                projection,
                filter: rest.map(|rest| link(code, rest, names)).transpose()?,
                constants: Vars::new(values),
                attributes,
            })
        });
        compiled.map_err(|Mistake { at, message }| {
            let offset = at.as_ptr().addr().wrapping_sub(code.as_ptr().addr());
            let before = code.get(..offset).unwrap_or_default();
            let line = before.split('\n').count();
            let column = before.chars().rev().take_while(|it| *it != '\n').count() + 1;
            format!("line {line}, column {column}: {message}")
        })
    }
}

fn parse(code: &str) -> Result<Term<&str>, Mistake<'_>> {
    check_brackets(code)?;
    let tokens = Lexer::new(code).lex().map_err(|errors| {
        let (expected, rest) = &errors[0];
        let found = &rest[..rest.ceil_char_boundary(1)];
        match expected {
            load::lex::Expect::Token => Mistake::new(found, format!("unexpected `{found}`")),
            _ => unexpected(expected.as_str(), found),
        }
    })?;
    if let Some(Token(word @ ("module" | "import" | "include"), _)) = tokens.first() {
        return Err(Mistake::new(word, "modules are not supported"));
    }
    Parser::new(&tokens).parse(Parser::term).map_err(|errors| {
        let (expected, found) = &errors[0];
        let found = Token::opt_as_str(*found, code);
        match expected {
            Expect::Just(token) => unexpected(&format!("`{token}`"), found),
            Expect::Nothing => unexpected("an operator", found),
            Expect::Term => unexpected("an expression", found),
            _ => unexpected(expected.as_str(), found),
        }
    })
}

fn check_brackets(code: &str) -> Result<(), Mistake<'_>> {
    let mut depth = 0_usize;
    for (at, byte) in code.bytes().enumerate() {
        match byte {
            b'(' | b'[' | b'{' if depth == BRACKETS_MAX => {
                let message = format!("brackets are nested more than {BRACKETS_MAX} levels deep");
                return Err(Mistake::new(&code[at..], message));
            }
            b'(' | b'[' | b'{' => depth += 1,
            b')' | b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    Ok(())
}

fn unexpected<'a>(expected: &str, found: &'a str) -> Mistake<'a> {
    let message = match &found[..found.floor_char_boundary(20)] {
        "" => format!("expected {expected}, found the end of the expression"),
        excerpt => format!("expected {expected}, found `{excerpt}`"),
    };
    Mistake::new(found, message)
}

/// Resolves the names in `body`, which is a part of `code`.
fn link<'a>(
    code: &'a str,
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
    let invalid = || Mistake::new(code, "the expression is invalid");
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
            let offset = name.as_ptr().addr().wrapping_sub(code.as_ptr().addr());
            Mistake::new(code.get(offset..).unwrap_or(code), undefined(name, kind))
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
