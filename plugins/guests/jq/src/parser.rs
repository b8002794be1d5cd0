//! Parses an expression. jaq's grammar differs from jq's, so its tokens are adjusted first.

use std::mem::{replace, take};

use jaq_core::load::lex::{self, StrPart, Tok, Token};
use jaq_core::load::parse::{BinaryOp, Expect, Term};
use jaq_core::load::{Arena, Lexer, Parser};
use jaq_core::ops::Math;

use crate::syntax::{Mistake, children};
use crate::value::unescape;

/// Deepest nesting of brackets. The parser recurses, and must not exhaust the stack.
const BRACKETS_MAX: usize = 128;

/// The operators whose precedence differs in jaq, each with one that has the right precedence.
///
/// `a % b` is parsed as `a * % * b`, with `%` as a function, and restored in the syntax tree.
const REGROUPED: [(&str, &str, BinaryOp<&str>); 10] = [
    ("%", "*", BinaryOp::Math(Math::Rem)),
    ("//", "=", BinaryOp::Alt),
    ("=", "//", BinaryOp::Assign),
    ("|=", "//", BinaryOp::Update),
    ("//=", "//", BinaryOp::UpdateAlt),
    ("+=", "//", BinaryOp::UpdateMath(Math::Add)),
    ("-=", "//", BinaryOp::UpdateMath(Math::Sub)),
    ("*=", "//", BinaryOp::UpdateMath(Math::Mul)),
    ("/=", "//", BinaryOp::UpdateMath(Math::Div)),
    ("%=", "//", BinaryOp::UpdateMath(Math::Rem)),
];

type Tokens<'a> = Vec<Token<&'a str>>;

/// An expression that is ready for jaq's lexer.
pub(crate) struct Source<'a> {
    original: &'a str,
    /// The original without the backslashes of escaped surrogates, which the lexer refuses.
    pub(crate) code: &'a str,
    arena: &'a Arena,
}

impl<'a> Source<'a> {
    pub(crate) fn new(original: &'a str, arena: &'a Arena) -> Self {
        let (mut code, mut at) = (original.to_owned(), 0);
        while let Some(rest) = original.as_bytes().get(at..) {
            if let [b'\\', b'u', b'd' | b'D', second, third, fourth, ..] = *rest
                && second >= b'8'
                && [second, third, fourth].iter().all(u8::is_ascii_hexdigit)
            {
                code.replace_range(at..=at, "_");
            }
            at += 1 + usize::from(rest.starts_with(b"\\"));
        }
        let code = arena.alloc(code);
        Self {
            original,
            code,
            arena,
        }
    }

    /// Where `part` begins, if it is a slice of the code.
    pub(crate) fn offset(&self, part: &str) -> Option<usize> {
        let offset = part.as_ptr().addr().wrapping_sub(self.code.as_ptr().addr());
        (offset <= self.code.len()).then_some(offset)
    }

    pub(crate) fn parse(&self) -> Result<Term<&'a str>, Mistake<'a>> {
        check_brackets(self.code)?;
        let mut tokens = Lexer::new(self.code).lex().map_err(|errors| {
            let (expected, rest) = &errors[0];
            let found = &rest[..rest.ceil_char_boundary(1)];
            match expected {
                lex::Expect::Token => Mistake::new(found, format!("unexpected `{found}`")),
                _ => unexpected(expected.as_str(), found),
            }
        })?;
        if let Some(Token(word @ ("module" | "import" | "include"), _)) = tokens.first() {
            return Err(Mistake::new(word, "modules are not supported"));
        }
        for_each_list(&mut tokens, &|tokens| {
            self.decode_surrogates(tokens);
            self.join_fractions(tokens);
            enclose_fold_sources(tokens);
        });
        // Errors should name the operators that the user wrote.
        self.term(&tokens)?;
        for_each_list(&mut tokens, &disguise_operators);
        let mut term = self.term(&tokens)?;
        restore_operators(&mut term)?;
        Ok(term)
    }

    fn term(&self, tokens: &Tokens<'a>) -> Result<Term<&'a str>, Mistake<'a>> {
        Parser::new(tokens).parse(Parser::term).map_err(|errors| {
            let (expected, found) = &errors[0];
            let found = Token::opt_as_str(*found, self.code);
            match expected {
                Expect::Just(token) => unexpected(&format!("`{token}`"), found),
                Expect::Nothing => unexpected("an operator", found),
                Expect::Term => unexpected("an expression", found),
                _ => unexpected(expected.as_str(), found),
            }
        })
    }

    fn decode_surrogates(&self, tokens: &mut Tokens<'a>) {
        let strings = tokens.iter_mut().filter_map(|token| match &mut token.1 {
            Tok::Str(parts) => Some(parts),
            _ => None,
        });
        for part in strings.flatten() {
            if let StrPart::Str(text) = part
                && let Some(start) = self.offset(text)
                && let original = &self.original[start..start + text.len()]
                && original != *text
            {
                *text = self.arena.alloc(unescape(original));
            }
        }
    }

    /// Makes one number of `.5`.
    fn join_fractions(&self, tokens: &mut Tokens<'a>) {
        tokens.dedup_by(|Token(digits, kind), before| {
            let start = self.offset(before.0).filter(|start| {
                let is_adjacent = self.offset(digits) == Some(start + 1);
                before.0 == "." && matches!(kind, Tok::Num) && is_adjacent && !digits.contains('.')
            });
            if let Some(start) = start {
                *before = Token(&self.code[start..=start + digits.len()], Tok::Num);
            }
            start.is_some()
        });
    }
}

fn for_each_list<'a>(tokens: &mut Tokens<'a>, adjust: &dyn Fn(&mut Tokens<'a>)) {
    fn inside<'a>(token: &mut Token<&'a str>, adjust: &dyn Fn(&mut Tokens<'a>)) {
        match &mut token.1 {
            Tok::Block(tokens) => for_each_list(tokens, adjust),
            Tok::Str(parts) => parts.iter_mut().for_each(|part| {
                if let StrPart::Term(token) = part {
                    inside(token, adjust);
                }
            }),
            _ => {}
        }
    }
    tokens.iter_mut().for_each(|token| inside(token, adjust));
    adjust(tokens);
}

/// Puts `a + b` in `reduce a + b as $x (…)` in parentheses.
fn enclose_fold_sources(tokens: &mut Tokens<'_>) {
    let (mut starts, mut at) = (Vec::new(), 0);
    while let [Token(word, _), next, after, ..] = &tokens[at..] {
        at += 1;
        if matches!(*word, "reduce" | "foreach") && !matches!(next.0, ":" | ",") {
            starts.push(at);
        } else if *word == "as"
            && after.0.starts_with('(')
            && let Some(start) = starts.pop()
        {
            let mut source: Vec<_> = tokens.drain(start..at - 1).collect();
            source.push(Token(")", Tok::Sym));
            tokens.insert(start, Token("(", Tok::Block(source)));
            at = start + 2;
        }
    }
}

fn disguise_operators(tokens: &mut Tokens<'_>) {
    for token in take(tokens) {
        match REGROUPED.iter().find(|it| it.0 == token.0) {
            Some((_, stand_in, _)) => {
                let stand_in = || Token(*stand_in, Tok::Sym);
                tokens.extend([stand_in(), Token(token.0, Tok::Word), stand_in()]);
            }
            None => tokens.push(token),
        }
    }
}

fn restore_operators<'a>(term: &mut Term<&'a str>) -> Result<(), Mistake<'a>> {
    let disguised = |term: &Term<&'a str>| match term {
        Term::Call(name, _) => Some((*name, REGROUPED.iter().find(|it| it.0 == *name)?)),
        _ => None,
    };
    let mut pending = vec![term];
    while let Some(term) = pending.pop() {
        if let Term::BinOp(left, operator, right) = term {
            if let Term::BinOp(operand, _, marker) = &mut **left
                && let Some((at, (.., original))) = disguised(marker)
            {
                if matches!(**operand, Term::BinOp(_, BinaryOp::Alt, _))
                    && matches!(operator, BinaryOp::Alt)
                {
                    return Err(Mistake::new(at, "an assignment cannot be assigned to"));
                }
                *operator = original.clone();
                **left = replace(operand, Term::Id);
            } else if let Term::BinOp(marker, _, operand) = &mut **right
                && let Some((_, (.., original))) = disguised(marker)
            {
                *operator = original.clone();
                **right = replace(operand, Term::Id);
            }
        }
        pending.extend(children(term).all());
    }
    Ok(())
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
