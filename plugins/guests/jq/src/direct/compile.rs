//! Translates a rewritten syntax tree. Each function returns `None` for a form that needs the
//! interpreter, which also reports unknown names.

use jaq_core::ValT;
use jaq_core::load::lex::StrPart;
use jaq_core::load::parse::{BinaryOp, Pattern, Term};
use jaq_core::ops::Math;
use jaq_core::path::{Opt, Part};
use millrace_plugin::lookups;

use super::functions;
use super::tree::{AfterError, Single, Step, Stream};
use crate::constants::constant;
use crate::rewrite::MERGED_OBJECT;
use crate::syntax::literal;
use crate::value::Value;

/// Most terms and steps of an expression. Compilation and evaluation recurse at most a few times
/// for each, so this bounds their stack.
const TERMS_MAX: usize = 400;

type Node<'a> = Term<&'a str>;

/// The key of an object's member, and its value unless that is implied.
type Member<'a> = (Node<'a>, Option<Node<'a>>);

pub(super) fn compile(term: &Node<'_>, tables: &[(&str, Value)]) -> Option<Stream> {
    let mut compiler = Compiler {
        tables,
        variables: Vec::new(),
        terms: 0,
        lookups: 0,
    };
    compiler.stream(term)
}

struct Compiler<'a> {
    tables: &'a [(&'a str, Value)],
    /// The variables in scope, innermost last.
    variables: Vec<&'a str>,
    /// The number of terms and steps so far.
    terms: usize,
    /// The number of calls so far that read a table of the stage.
    lookups: usize,
}

impl<'a> Compiler<'a> {
    fn count(&mut self, terms: usize) -> Option<()> {
        self.terms += terms;
        (self.terms <= TERMS_MAX).then_some(())
    }

    fn single(&mut self, term: &Node<'a>) -> Option<Single> {
        match self.stream(term)? {
            Stream::One(single) => Some(single),
            _ => None,
        }
    }

    fn boxed(&mut self, term: &Node<'a>) -> Option<Box<Single>> {
        self.single(term).map(Box::new)
    }

    fn stream(&mut self, term: &Node<'a>) -> Option<Stream> {
        self.count(1)?;
        if let Some(value) = constant(term) {
            return Some(Stream::One(Single::Constant(value)));
        }

        let mut members = Vec::new();
        let single = match term {
            Term::Id => Single::Input,
            Term::Var(name) => self.variable(name)?,
            Term::Str(None, parts) => self.string(parts)?,
            Term::Arr(Some(elements)) => Single::Array(self.stream(elements)?.into()),
            Term::Obj(members) => self.object(members.iter().collect(), AfterError::Continue)?,
            Term::BinOp(..) if add_merged_members(term, &mut members) => {
                self.object(members, AfterError::Stop)?
            }
            Term::Neg(operand) => {
                let negate = Single::Nullary(|value| -value);
                Single::Pipe(self.boxed(operand)?, negate.into())
            }
            Term::BinOp(left, operator, right) => return self.operator(left, operator, right),
            Term::Path(base, path) => return self.path(base, &path.0),
            Term::Call(name, arguments) => return self.call(name, arguments),
            Term::IfThenElse(branches, otherwise) => {
                return self.conditional(branches, otherwise.as_deref());
            }
            _ => return None,
        };
        Some(Stream::One(single))
    }

    fn variable(&self, name: &str) -> Option<Single> {
        let mut innermost_first = self.variables.iter().rev();
        if let Some(distance) = innermost_first.position(|bound| *bound == name) {
            return Some(Single::Variable(distance));
        }

        let (_, table) = self.tables.iter().find(|(table, _)| *table == name)?;
        Some(Single::Constant(table.clone()))
    }

    /// A string with interpolations is the sum of its parts.
    fn string(&mut self, parts: &[StrPart<&'a str, Node<'a>>]) -> Option<Single> {
        self.count(parts.len())?;

        let mut sum: Option<Single> = None;
        for part in parts.iter().rev() {
            let text = match part {
                StrPart::Str(text) => Single::Constant((*text).into()),
                StrPart::Char(character) => Single::Constant(character.to_string().into()),
                StrPart::Term(term) => {
                    let to_string = Single::Nullary(|value| Ok(value.into_string()));
                    Single::Pipe(self.boxed(term)?, to_string.into())
                }
            };
            sum = Some(match sum {
                Some(rest) => Single::Calculate(text.into(), Math::Add, rest.into()),
                None => text,
            });
        }
        sum
    }

    fn object(&mut self, members: Vec<&Member<'a>>, after_error: AfterError) -> Option<Single> {
        let mut compiled = Vec::new();
        for member in members {
            compiled.push(match member {
                (key, Some(value)) => (self.single(key)?, self.single(value)?),
                (Term::Var(name), None) => {
                    (Single::Constant(name[1..].into()), self.variable(name)?)
                }
                (key, None) => {
                    let key = constant_key(key)?;
                    (Single::Constant(key.clone()), Single::Field(vec![key]))
                }
            });
        }
        Some(Single::Object(compiled, after_error))
    }

    fn conditional(
        &mut self,
        branches: &[(Node<'a>, Node<'a>)],
        otherwise: Option<&Node<'a>>,
    ) -> Option<Stream> {
        let mut rest = self.stream(otherwise.unwrap_or(&Term::Id))?;
        for (condition, then) in branches.iter().rev() {
            rest = self.stream(then)?.when(self.single(condition)?, rest);
        }
        Some(rest)
    }

    fn operator(
        &mut self,
        left: &Node<'a>,
        operator: &BinaryOp<&'a str>,
        right: &Node<'a>,
    ) -> Option<Stream> {
        let single = match operator {
            BinaryOp::Pipe(None) => return Some(self.stream(left)?.pipe(self.stream(right)?)),
            BinaryOp::Pipe(Some(Pattern::Var(name))) => return self.binding(left, name, right),
            BinaryOp::Pipe(Some(_)) => return None,
            BinaryOp::Alt => return Some(self.stream(left)?.or_else(self.stream(right)?)),
            BinaryOp::Comma => {
                let first = self.stream(left)?;
                return Some(Stream::Comma(first.into(), self.stream(right)?.into()));
            }
            BinaryOp::Or => Single::Logic(self.boxed(left)?, true, self.boxed(right)?),
            BinaryOp::And => Single::Logic(self.boxed(left)?, false, self.boxed(right)?),
            BinaryOp::Cmp(order) => Single::Compare(self.boxed(left)?, *order, self.boxed(right)?),
            BinaryOp::Math(math) => Single::Calculate(self.boxed(left)?, *math, self.boxed(right)?),
            BinaryOp::Assign => Single::Assign(self.target(left)?, self.boxed(right)?),
            BinaryOp::Update => Single::Update(self.target(left)?, self.boxed(right)?),
            BinaryOp::UpdateMath(math) => {
                let operand = Single::Variable(0);
                let update = Single::Calculate(Single::Input.into(), *math, operand.into());
                self.update_with_operand(left, update, right)?
            }
            BinaryOp::UpdateAlt => {
                let update = Single::If([Single::Input, Single::Input, Single::Variable(0)].into());
                self.update_with_operand(left, update, right)?
            }
        };
        Some(Stream::One(single))
    }

    fn binding(&mut self, source: &Node<'a>, name: &'a str, body: &Node<'a>) -> Option<Stream> {
        let source = self.stream(source)?;

        self.variables.push(name);
        let body = self.stream(body)?;
        self.variables.pop();

        match source {
            Stream::One(source) => Some(body.with_binding(source)),
            Stream::Empty => Some(Stream::Empty),
            _ => None,
        }
    }

    /// `operand as $name | path |= update`
    fn update_with_operand(
        &mut self,
        path: &Node<'a>,
        update: Single,
        operand: &Node<'a>,
    ) -> Option<Single> {
        let update = Single::Update(self.target(path)?, update.into());
        Some(Single::Bind(self.boxed(operand)?, update.into()))
    }

    fn path(&mut self, base: &Node<'a>, parts: &[(Part<Node<'a>>, Opt)]) -> Option<Stream> {
        let base = self.stream(base)?;
        let is_plain = |part: &(Part<_>, Opt)| matches!(part, (Part::Index(_), Opt::Essential));
        let mut stream = match base {
            Stream::One(base) if parts.iter().all(is_plain) => {
                let keys = parts.iter().map(|(part, _)| self.key(part));
                return Some(Stream::One(index(base, keys.collect::<Option<_>>()?)));
            }
            base => base,
        };

        // The steps become a pipe, in which a key cannot read the input of the whole path.
        self.count(parts.len())?;
        for (part, opt) in parts {
            if matches!(part, Part::Range(None, None)) {
                stream = stream.pipe(Stream::Iterate(*opt));
                continue;
            }
            let key @ (Single::Constant(_) | Single::Variable(_)) = self.key(part)? else {
                return None;
            };
            stream = stream.pipe(match opt {
                Opt::Essential => Stream::One(index(Single::Input, vec![key])),
                Opt::Optional => Stream::TryIndex(key),
            });
        }
        Some(stream)
    }

    /// jaq may or may not evaluate a key after an error, so a key must not make a lookup.
    fn key(&mut self, part: &Part<Node<'a>>) -> Option<Single> {
        let Part::Index(key) = part else {
            return None;
        };
        let lookups_before = self.lookups;
        let key = self.single(key)?;
        (self.lookups == lookups_before).then_some(key)
    }

    /// The keys of the one path that an assignment changes.
    fn target(&mut self, path: &Node<'a>) -> Option<Vec<Value>> {
        let keys = self.steps(path)?.into_iter().map(|step| match step {
            Step::Key(key) => Some(key),
            Step::Each => None,
        });
        keys.collect()
    }

    fn steps(&mut self, path: &Node<'a>) -> Option<Vec<Step>> {
        let parts = match path {
            Term::Path(base, path) if matches!(**base, Term::Id) => &path.0,
            _ => return None,
        };
        self.count(parts.len())?;

        let steps = parts.iter().map(|part| match part {
            (Part::Index(key), Opt::Essential) => constant_key(key).map(Step::Key),
            (Part::Range(None, None), Opt::Essential) => Some(Step::Each),
            _ => None,
        });
        steps.collect()
    }

    fn deletion(&mut self, listed: &Node<'a>) -> Option<Single> {
        let mut paths = Vec::new();
        let mut pending = vec![listed];
        while let Some(term) = pending.pop() {
            match term {
                Term::BinOp(left, BinaryOp::Comma, right) => pending.extend([&**right, left]),
                path => paths.push(self.steps(path)?),
            }
        }
        Some(Single::Delete(paths))
    }

    /// The name of a table and a key.
    fn row(&mut self, name: &Node<'a>, key: &Node<'a>) -> Option<Box<[Single; 2]>> {
        self.lookups += 1;
        Some([self.single(name)?, self.single(key)?].into())
    }

    /// An expression with definitions is not compiled, so each name is that of a builtin.
    fn call(&mut self, name: &str, arguments: &[Node<'a>]) -> Option<Stream> {
        Some(match (name, arguments) {
            ("empty" | "!empty", []) => Stream::Empty,
            ("select", [condition]) => Stream::Select(self.single(condition)?),
            ("to", [names]) => Stream::To(self.stream(names)?.into()),
            ("set_attr", [name, value]) => {
                Stream::SetAttribute(self.single(name)?, self.single(value)?)
            }
            ("del_attr", [name]) => {
                Stream::SetAttribute(self.single(name)?, Single::Constant(Value::Null))
            }
            ("delay", [seconds]) => Stream::Delay(self.single(seconds)?),
            _ => Stream::One(self.function(name, arguments)?),
        })
    }

    /// A call with one output.
    fn function(&mut self, name: &str, arguments: &[Node<'a>]) -> Option<Single> {
        Some(match (name, arguments) {
            ("map", [element]) => {
                let elements = Stream::Iterate(Opt::Essential).pipe(self.stream(element)?);
                Single::Array(elements.into())
            }
            ("del", [paths]) => self.deletion(paths)?,
            ("!update", [path, update]) => Single::Update(self.target(path)?, self.boxed(update)?),
            // Unlike `!update`, this calculates the new value before it changes anything.
            ("!modify", [path, update]) => {
                let keys = self.target(path)?;
                let new = Single::Pipe(Single::Field(keys.clone()).into(), self.boxed(update)?);
                Single::Assign(keys, new.into())
            }
            ("attr", [name]) => Single::Attribute(literal(name)?.to_owned()),
            ("now", []) => Single::Now,
            ("lookup", [name, key]) => Single::Row(lookups::get, self.row(name, key)?),
            ("lookup_floor", [name, key]) => Single::Row(lookups::floor, self.row(name, key)?),
            ("!lookup_field", [name, key, field]) => {
                Single::RowField(self.row(name, key)?, constant(field)?)
            }
            (_, []) => Single::Nullary(functions::nullary(name)?),
            (_, [argument]) => Single::Unary(functions::unary(name)?, self.boxed(argument)?),
            _ => return None,
        })
    }
}

fn constant_key(term: &Node<'_>) -> Option<Value> {
    constant(term).filter(|key| matches!(key, Value::String(_) | Value::Number(_)))
}

/// `base[key][key]`
fn index(base: Single, keys: Vec<Single>) -> Single {
    let constants = keys.iter().map(|key| match key {
        Single::Constant(key) => Some(key.clone()),
        _ => None,
    });
    match (base, constants.collect()) {
        (Single::Input, Some(keys)) => Single::Field(keys),
        (base, _) => Single::Index(base.into(), keys),
    }
}

/// Collects the members of an object that `rewrite` has turned into a sum of objects with one
/// member each. Returns whether `term` is such a sum.
fn add_merged_members<'t, 'a>(term: &'t Node<'a>, members: &mut Vec<&'t Member<'a>>) -> bool {
    match term {
        Term::Obj(listed) => {
            members.extend(listed);
            true
        }
        Term::BinOp(left, BinaryOp::Pipe(Some(Pattern::Var(MERGED_OBJECT))), sum) => {
            let Term::BinOp(_, _, right) = &**sum else {
                return false;
            };
            add_merged_members(left, members) && add_merged_members(right, members)
        }
        _ => false,
    }
}
