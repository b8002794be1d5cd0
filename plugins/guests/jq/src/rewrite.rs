//! Rewrites the constructs that jaq evaluates differently from jq.
//!
//! The results call functions of `builtins` whose names begin with `!`. Added variables begin with
//! `$#`, so an expression can shadow neither.

use std::collections::BTreeSet;
use std::mem::take;

use jaq_core::load::Arena;
use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::{BinaryOp, Def, Pattern, Term};
use jaq_core::ops::Math;
use jaq_core::path::{Opt, Part};

use crate::syntax::{children, indices, literal};

type Node<'a> = Term<&'a str>;

/// The variable that holds an object's earlier members while the later ones are evaluated.
pub(crate) const MERGED_OBJECT: &str = "$#left";

/// Common functions without arguments that have one output. Listing one only saves time.
const SINGLE: [&str; 12] = [
    "null",
    "true",
    "false",
    "not",
    "length",
    "type",
    "tostring",
    "tonumber",
    "sha256",
    "sha1",
    "md5",
    "ip_number",
];

/// The same for functions with two arguments, if each argument has one output.
const SINGLE_BINARY: [&str; 3] = ["lookup", "lookup_floor", "hmac"];

/// What is known of a term's outputs. The order of evaluation matters only for `Any`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outputs {
    /// One value, and never an error.
    Certain,
    /// One value or an error.
    One,
    Any,
}

/// Makes jaq evaluate `term` as jq does.
pub(crate) fn rewrite<'a>(term: &mut Node<'a>, arena: &'a Arena) {
    let mut rewriter = Rewriter {
        arena,
        defined: BTreeSet::new(),
        called: BTreeSet::new(),
    };
    rewriter.term(term);
}

struct Rewriter<'a> {
    arena: &'a Arena,
    /// The names of the functions and parameters so far, in any scope.
    defined: BTreeSet<&'a str>,
    /// The names of the calls without arguments so far.
    called: BTreeSet<&'a str>,
}

impl<'a> Rewriter<'a> {
    fn term(&mut self, term: &mut Node<'a>) -> Outputs {
        match term {
            Term::Id | Term::Num(_) | Term::Var(_) => Outputs::Certain,
            Term::Call(name, arguments) if arguments.is_empty() => {
                self.called.insert(name);
                match SINGLE.contains(name) && !self.defined.contains(name) {
                    true => Outputs::One,
                    false => Outputs::Any,
                }
            }
            Term::Call(name, _) if SINGLE_BINARY.contains(name) && !self.defined.contains(name) => {
                self.children(term).max(Outputs::One)
            }
            Term::Call("del" | "path" | "pick", arguments) => {
                arguments.iter_mut().for_each(variables_as_paths);
                self.children(term).max(Outputs::Any)
            }
            Term::BinOp(..) => self.operator(term),
            Term::Path(..) => {
                let outputs = self.path(term);
                self.fuse_lookup(term);
                outputs
            }
            Term::Str(..) => self.string(term),
            Term::Obj(..) => self.object(term),
            Term::Fold(..) => self.fold(term),
            Term::Def(definitions, rest) => {
                definitions.iter_mut().for_each(|it| self.definition(it));
                self.term(rest)
            }
            Term::TryCatch(body, _) => {
                **body = call("!until_error", [take(&mut **body)]);
                self.children(term).max(Outputs::Any)
            }
            Term::Arr(_) => self.children(term).min(Outputs::One),
            Term::Neg(_) | Term::IfThenElse(..) => self.children(term).max(Outputs::One),
            _ => self.children(term).max(Outputs::Any),
        }
    }

    fn children(&mut self, term: &mut Node<'a>) -> Outputs {
        let outputs = children(term).all().map(|child| self.term(child));
        outputs.max().unwrap_or(Outputs::Certain)
    }

    /// In jq, the parameter `$a` can also be called as `a`.
    fn definition(&mut self, Def { name, args, body }: &mut Def<&'a str>) {
        let plain = |name: &&'a str| name.trim_start_matches('$');
        self.defined.insert(name);
        self.defined.extend(args.iter().map(plain));
        self.term(body);
        if args
            .iter()
            .any(|it| it.starts_with('$') && self.called.contains(plain(it)))
        {
            for parameter in args.iter_mut().rev().filter(|it| it.starts_with('$')) {
                *body = bind(call(plain(parameter), []), parameter, take(body));
                *parameter = plain(parameter);
            }
        }
    }

    fn operator(&mut self, term: &mut Node<'a>) -> Outputs {
        use BinaryOp::{Alt, Assign, Cmp, Comma, Pipe, Update, UpdateAlt, UpdateMath};
        let (left, operator, right) = match term {
            Term::BinOp(_, Pipe(Some(_)), _) => return self.children(term).max(Outputs::Any),
            Term::BinOp(left, operator, right) => (&mut **left, operator.clone(), &mut **right),
            _ => return Outputs::Any,
        };
        let assigns = matches!(operator, Assign | Update | UpdateAlt | UpdateMath(_));
        if assigns {
            variables_as_paths(left);
        }
        let (of_left, of_right) = (self.term(left), self.term(right));
        let both = of_left.max(of_right).max(Outputs::One);
        let (left, right, value) = (take(left), take(right), Term::Var("$#value"));
        let combine = |left, operator, right| {
            let update = binary(Term::Id, operator, Term::Var("$#value"));
            bind(right, "$#value", call("!update", [left, update]))
        };
        let (rewritten, outputs) = match operator {
            // For a single path, jaq's own operators give the same result, and are faster.
            _ if assigns && both == Outputs::One => (binary(left, operator, right), both),
            // jq collects the paths first. jaq updates while it looks for them.
            Assign => {
                let assigned = bind(right, "$#value", call("!update", [left, value]));
                (assigned, of_right.max(Outputs::One))
            }
            UpdateMath(math) => (combine(left, BinaryOp::Math(math), right), both),
            UpdateAlt => (combine(left, Alt, right), both),
            Update if of_right < Outputs::Any => (call("!update", [left, right]), Outputs::One),
            Update => (call("!modify", [left, right]), Outputs::One),
            // jq evaluates the right operand first.
            BinaryOp::Math(_) | Cmp(_)
                if both == Outputs::Any && of_left.min(of_right) > Outputs::Certain =>
            {
                (bind(right, "$#value", binary(left, operator, value)), both)
            }
            // As a path, jaq's operator also selects the false values on its left.
            Alt if of_left == Outputs::Any => {
                // The binding makes a path of jaq's `!empty`.
                let otherwise = Some(Box::new(bind(call("!empty", []), "$#value", Term::Id)));
                let truthy = Term::IfThenElse(vec![(Term::Id, Term::Id)], otherwise);
                (binary(pipe(left, truthy), Alt, right), both)
            }
            Comma => (binary(left, Comma, right), Outputs::Any),
            _ => (binary(left, operator, right), both),
        };
        *term = rewritten;
        outputs
    }

    /// jq evaluates the last index first, and all of them before the indexed value.
    fn path(&mut self, term: &mut Node<'a>) -> Outputs {
        let Term::Path(base, path) = term else {
            return Outputs::Any;
        };
        let (mut outputs, mut computed) = (self.term(base).max(Outputs::One), Vec::new());
        for (part, opt) in &mut path.0 {
            if matches!(part, Part::Range(None, None)) || matches!(opt, Opt::Optional) {
                outputs = Outputs::Any;
            }
            for index in indices(part).into_iter().rev().flatten() {
                let of_index = self.term(index);
                outputs = outputs.max(of_index);
                if of_index > Outputs::Certain {
                    computed.push(index);
                }
            }
        }
        let mut bindings = Vec::new();
        for index in computed.into_iter().filter(|_| outputs == Outputs::Any) {
            self.hoist(index, &mut bindings);
        }
        *term = bind_all(bindings, take(term));
        outputs
    }

    /// Turns `lookup(name; key).field` into one call, which skips the row's other fields.
    fn fuse_lookup(&self, term: &mut Node<'a>) {
        if let Term::Path(base, path) = term
            && let Term::Call("lookup", arguments) = &mut **base
            && let [name, key] = &mut arguments[..]
            && let [(Part::Index(field), Opt::Essential)] = &mut path.0[..]
            && literal(field).is_some()
            && !self.defined.contains("lookup")
        {
            *term = call("!lookup_field", [take(name), take(key), take(field)]);
        }
    }

    /// jq evaluates the last interpolation first.
    fn string(&mut self, term: &mut Node<'a>) -> Outputs {
        let outputs = self.children(term);
        let Term::Str(format, parts) = term else {
            return outputs;
        };
        let interpolations = parts.iter_mut().filter_map(|part| match part {
            StrPart::Term(term) => Some(term),
            _ => None,
        });
        let interpolations: Vec<_> = interpolations.collect();
        if outputs < Outputs::Any || interpolations.len() < 2 {
            let is_plain = interpolations.is_empty();
            return if is_plain {
                outputs
            } else {
                outputs.max(Outputs::One)
            };
        }
        let (format, mut bindings) = (format.take(), Vec::new());
        for interpolation in interpolations {
            if let Some(format) = format {
                *interpolation = pipe(take(interpolation), call(format, []));
            }
            self.hoist(interpolation, &mut bindings);
        }
        *term = bind_all(bindings, take(term));
        outputs
    }

    /// jaq ignores an error in a member if a later one has no output.
    fn object(&mut self, term: &mut Node<'a>) -> Outputs {
        let Term::Obj(members) = term else {
            return Outputs::Any;
        };
        let mut objects = Vec::new();
        for (key, value) in members.iter_mut() {
            let of_key = self.term(key);
            let of_value = value.as_mut().map_or(Outputs::One, |it| self.term(it));
            objects.push((of_key, of_key.max(of_value)));
        }
        let rest = objects.iter().skip(1).map(|it| it.1);
        let first_key = objects.first().map(|it| it.0);
        let outputs = objects.iter().map(|it| it.1).fold(Outputs::One, Ord::max);
        let has_later = rest.max() == Some(Outputs::Any) || first_key > Some(Outputs::Certain);
        if outputs == Outputs::Any && has_later {
            let member = |((key, value), (of_key, _)): ((_, Option<_>), _)| {
                if of_key == Outputs::Certain {
                    return Term::Obj(vec![(key, value)]);
                }
                bind(
                    key,
                    "$#key",
                    Term::Obj(vec![(Term::Var("$#key"), value.or_else(key_field))]),
                )
            };
            *term = merge(take(members).into_iter().zip(objects).map(member).collect());
        }
        outputs
    }

    /// In jq, the last output of a step is the next state, which is null if there is none.
    fn fold(&mut self, term: &mut Node<'a>) -> Outputs {
        let Term::Fold(.., arguments) = term else {
            return Outputs::Any;
        };
        let outputs: Vec<_> = arguments.iter_mut().map(|it| self.term(it)).collect();
        let mut arguments = take(arguments);
        self.children(term);
        let Term::Fold(kind, source, pattern, slot) = term else {
            return Outputs::Any;
        };
        match (*kind, &outputs[..]) {
            ("reduce", [_, Outputs::Any]) => {
                arguments[1] = call("!last", [take(&mut arguments[1])])
            }
            ("foreach", [_, Outputs::Any] | [_, Outputs::Any, _]) => {
                let mut next = arguments.into_iter();
                let mut next = || next.next().unwrap_or_default();
                let (start, update, extract) = (next(), next(), next());
                let state = |function| call(function, [Term::Var("$#state")]);
                let step = pipe(state("!load"), pipe(update, pipe(state("!store"), extract)));
                let each = BinaryOp::Pipe(Some(pattern.clone()));
                let steps = binary(take(&mut **source), each, step);
                *term = bind(pipe(start, call("!allocate", [])), "$#state", steps);
                return Outputs::Any;
            }
            _ => {}
        }
        *slot = arguments;
        Outputs::Any
    }

    /// Replaces `term` by a variable, and adds its binding.
    fn hoist(&self, term: &mut Node<'a>, bindings: &mut Vec<(Node<'a>, &'a str)>) {
        let name = self.arena.alloc(format!("$#{}", bindings.len()));
        bindings.push((std::mem::replace(term, Term::Var(name)), name));
    }
}

/// In jq, a variable is a path if it holds the value at the current path.
fn variables_as_paths(term: &mut Node<'_>) {
    match term {
        Term::Var(_) => *term = call("!variable", [take(term)]),
        Term::Call("first" | "last" | "limit" | "skip" | "nth", arguments) => {
            arguments
                .last_mut()
                .into_iter()
                .for_each(variables_as_paths);
        }
        _ => children(term)
            .streams
            .into_iter()
            .for_each(variables_as_paths),
    }
}

/// Adds objects from left to right, as a balanced tree to spare the stack.
fn merge(mut objects: Vec<Node<'_>>) -> Node<'_> {
    if objects.len() < 2 {
        return objects.pop().unwrap_or_default();
    }
    let right = merge(objects.split_off(objects.len() / 2));
    let sum = binary(Term::Var(MERGED_OBJECT), BinaryOp::Math(Math::Add), right);
    bind(merge(objects), MERGED_OBJECT, sum)
}

/// The value of a member that has only a computed key.
fn key_field<'a>() -> Option<Node<'a>> {
    let path = Part::Index(Term::Var("$#key")).into();
    Some(Term::Path(Box::new(Term::Id), path))
}

fn call<'a, const N: usize>(name: &'a str, arguments: [Node<'a>; N]) -> Node<'a> {
    Term::Call(name, arguments.into())
}

fn binary<'a>(left: Node<'a>, operator: BinaryOp<&'a str>, right: Node<'a>) -> Node<'a> {
    Term::BinOp(Box::new(left), operator, Box::new(right))
}

fn pipe<'a>(left: Node<'a>, right: Node<'a>) -> Node<'a> {
    binary(left, BinaryOp::Pipe(None), right)
}

/// `source as $name | body`.
fn bind<'a>(source: Node<'a>, name: &'a str, body: Node<'a>) -> Node<'a> {
    binary(source, BinaryOp::Pipe(Some(Pattern::Var(name))), body)
}

/// The last binding is evaluated first.
fn bind_all<'a>(bindings: Vec<(Node<'a>, &'a str)>, body: Node<'a>) -> Node<'a> {
    let wrap = |body, (source, name)| bind(source, name, body);
    bindings.into_iter().fold(body, wrap)
}
