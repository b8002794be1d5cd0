//! Translates a pattern from Oniguruma's Perl syntax, which jq uses, to ECMAScript.

use super::classes::{self, Member, WORD, literal};
use super::cursor::Cursor;

/// Deepest nesting of groups. Translation and compilation recurse.
const LEVELS_MAX: usize = 48;

/// Highest count of a repetition, as in jq.
const COUNT_MAX: u32 = 100_000;

/// The flags that a pattern can change.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Modes {
    pub(super) ignores_case: bool,
    pub(super) is_extended: bool,
    pub(super) dot_matches_all: bool,
    pub(super) anchors_lines: bool,
}

/// A capturing group of the original pattern.
#[derive(Default)]
pub(super) struct Group {
    pub(super) name: Option<String>,
    /// Its number in the translation, which can have further groups.
    pub(super) number: usize,
    /// Whether what has been read so far can match without it, as it can before its end.
    is_optional: bool,
    /// Whether a round of a repetition can skip it. ECMAScript then forgets its earlier match.
    pub(super) is_forgotten: bool,
}

/// A part of the translation. Groups get their numbers last.
enum Piece {
    Text(String),
    Open(Id),
    Reference(Id),
}

#[derive(Clone, Copy, PartialEq)]
enum Id {
    Original(usize),
    Added(usize),
}

/// What a quantifier would apply to.
#[derive(Clone, Copy, PartialEq)]
enum Atom {
    None,
    Character,
    Group,
}

struct Translator<'a> {
    cursor: Cursor<'a>,
    modes: Modes,
    pieces: Vec<Piece>,
    groups: Vec<Group>,
    level: usize,
    is_behind: bool,
}

/// Returns the translation and the original's groups, or the reason why there is none.
pub(super) fn translate(pattern: &str, modes: Modes) -> Result<(String, Vec<Group>), String> {
    let mut translator = Translator {
        cursor: Cursor(pattern),
        modes,
        pieces: Vec::new(),
        groups: Vec::new(),
        level: 0,
        is_behind: false,
    };
    translator.sequence()?;
    let Translator {
        pieces, mut groups, ..
    } = translator;
    let opened = pieces.iter().filter_map(|piece| match piece {
        Piece::Open(id) => Some(*id),
        _ => None,
    });
    let opened: Vec<_> = opened.collect();
    let number = |id| {
        let index = opened.iter().position(|it| *it == id);
        index
            .map(|it| it + 1)
            .ok_or("a back-reference names no group")
    };
    let mut source = String::new();
    for piece in &pieces {
        match piece {
            Piece::Text(text) => source.push_str(text),
            Piece::Open(_) => source.push('('),
            Piece::Reference(id) => source.push_str(&format!("\\{}", number(*id)?)),
        }
    }
    for (index, group) in groups.iter_mut().enumerate() {
        group.number = number(Id::Original(index + 1))?;
    }
    Ok((source, groups))
}

impl Translator<'_> {
    fn push(&mut self, text: &str) {
        self.pieces.push(Piece::Text(text.to_owned()));
    }

    /// Encloses the pieces from `start` on.
    fn enclose(&mut self, start: usize, before: &str, after: &str) {
        self.pieces.insert(start, Piece::Text(before.to_owned()));
        self.push(after);
    }

    /// Adds a piece that the flag `i` applies to.
    fn cased(&mut self, piece: Piece) {
        self.pieces.push(piece);
        if self.modes.ignores_case {
            self.enclose(self.pieces.len() - 1, "(?i:", ")");
        }
    }

    /// Translates up to the end of the pattern, or of the enclosing group.
    fn sequence(&mut self) -> Result<(), String> {
        let (mut start, mut atom) = (0, Atom::None);
        let (first_group, mut has_alternatives) = (self.groups.len(), false);
        let mut atom_group = first_group;
        loop {
            self.skip_comments()?;
            if let Some(quantifier) = self.quantifier()? {
                self.repeat(start, atom, &quantifier)?;
                for group in &mut self.groups[atom_group..] {
                    group.is_forgotten |= group.is_optional && quantifier != "?";
                    group.is_optional |=
                        quantifier.starts_with(['?', '*']) || quantifier.starts_with("{0");
                }
                atom = Atom::Group;
                continue;
            }
            (start, atom_group) = (self.pieces.len(), self.groups.len());
            if self.cursor.0.starts_with('|') {
                has_alternatives = true;
                self.groups[first_group..]
                    .iter_mut()
                    .for_each(|it| it.is_optional = true);
            }
            atom = match (self.cursor.next(), self.level) {
                (None, 0) | (Some(')'), 1..) => break,
                (None, _) => return Err("`)` is missing".to_owned()),
                (Some(')'), 0) => return Err("`)` closes no group".to_owned()),
                (Some('\\'), _) if self.cursor.skip("Q") => {
                    let (text, rest) =
                        (self.cursor.0.split_once("\\E")).unwrap_or((self.cursor.0, ""));
                    self.cursor.0 = rest;
                    for character in text.chars() {
                        start = self.pieces.len();
                        self.cased(Piece::Text(literal(character)));
                    }
                    Atom::Character
                }
                (Some(character), _) => self.atom(character)?,
            };
        }
        for group in &mut self.groups[first_group..] {
            group.is_optional |= has_alternatives;
        }
        Ok(())
    }

    fn skip_comments(&mut self) -> Result<(), String> {
        loop {
            if self.modes.is_extended {
                self.cursor.0 = self.cursor.0.trim_ascii_start();
            }
            if self.cursor.skip("(?#") {
                self.cursor.until(")")?;
            } else if self.modes.is_extended && self.cursor.skip("#") {
                self.cursor.0 = self.cursor.0.split_once('\n').map_or("", |it| it.1);
            } else {
                return Ok(());
            }
        }
    }

    /// Reads a quantifier. A brace that begins none is literal.
    fn quantifier(&mut self) -> Result<Option<String>, String> {
        if let Some(sign) = ["*", "+", "?"].into_iter().find(|it| self.cursor.skip(it)) {
            return Ok(Some(sign.to_owned()));
        }
        let mut ahead = Cursor(self.cursor.0);
        let Some(least) = ahead.skip("{").then(|| ahead.number(10, 9)).flatten() else {
            return Ok(None);
        };
        let most = ahead.skip(",").then(|| ahead.number(10, 9)).flatten();
        if !ahead.skip("}") {
            return Ok(None);
        }
        let quantifier = &self.cursor.0[..self.cursor.0.len() - ahead.0.len()];
        self.cursor = ahead;
        match (least..=COUNT_MAX).contains(&most.unwrap_or(least)) {
            true => Ok(Some(quantifier.to_owned())),
            false => Err(format!("invalid count {quantifier}")),
        }
    }

    fn repeat(&mut self, start: usize, atom: Atom, quantifier: &str) -> Result<(), String> {
        let is_lazy = self.cursor.skip("?");
        match (atom, quantifier, is_lazy) {
            (Atom::None, ..) => return Err(format!("`{quantifier}` has nothing to repeat")),
            // ECMAScript's `?` does not let a group match the empty string.
            (Atom::Group, "?", false) => self.enclose(start, "(?:", "|)"),
            (Atom::Group, "?", true) => self.enclose(start, "(?:|", ")"),
            (.., false) => self.enclose(start, "(?:", &format!("){quantifier}")),
            (.., true) => self.enclose(start, "(?:", &format!("){quantifier}?")),
        }
        if !is_lazy && self.cursor.skip("+") {
            self.make_atomic(start)?;
        }
        Ok(())
    }

    /// ECMAScript has no atomic groups, but it never backtracks into a look-ahead.
    fn make_atomic(&mut self, start: usize) -> Result<(), String> {
        if self.is_behind {
            return Err("a look-behind cannot be atomic or possessive".to_owned());
        }
        let id = Id::Added(self.pieces.len());
        self.pieces.insert(start, Piece::Open(id));
        self.enclose(start, "(?=", "))");
        self.pieces.push(Piece::Reference(id));
        Ok(())
    }

    fn atom(&mut self, character: char) -> Result<Atom, String> {
        let (text, atom) = match character {
            '(' => return self.group(),
            '\\' => return self.escape(),
            '|' => ("|", Atom::None),
            '.' if self.modes.dot_matches_all => (r"[\s\S]", Atom::Character),
            '.' => (r"[^\n]", Atom::Character),
            '^' if self.modes.anchors_lines => (r"(?:^|(?<=\n)(?!$))", Atom::None),
            '^' => ("^", Atom::None),
            '$' if self.modes.anchors_lines => (r"(?![^\n])", Atom::None),
            '$' => (r"(?=\n?$)", Atom::None),
            _ => {
                let text = match character {
                    '[' => classes::class(&mut self.cursor)?,
                    _ => literal(character),
                };
                self.cased(Piece::Text(text));
                return Ok(Atom::Character);
            }
        };
        self.push(text);
        Ok(atom)
    }

    fn escape(&mut self) -> Result<Atom, String> {
        if let Some(group) = self.reference()? {
            // ECMAScript matches the empty string for a group that has not matched.
            if self
                .groups
                .get(group.wrapping_sub(1))
                .is_none_or(|it| it.is_optional)
            {
                return Err(
                    "a back-reference needs an earlier group that is not optional".to_owned(),
                );
            }
            self.cased(Piece::Reference(Id::Original(group)));
            return Ok(Atom::Group);
        }
        let rest = self.cursor.0;
        let boundary = |after_word, after_other| {
            format!(
                "(?:(?<=[{WORD}])(?{after_word}[{WORD}])|(?<![{WORD}])(?{after_other}[{WORD}]))"
            )
        };
        let (text, atom) = match self.cursor.next() {
            Some('A') => ("^".to_owned(), Atom::None),
            Some('z') => ("$".to_owned(), Atom::None),
            Some('Z') => (r"(?=\n?$)".to_owned(), Atom::None),
            Some('b') => (boundary('!', '='), Atom::None),
            Some('B') => (boundary('=', '!'), Atom::None),
            Some('N') => (r"[^\n]".to_owned(), Atom::Character),
            Some('O') => (r"[\s\S]".to_owned(), Atom::Character),
            Some('R') => {
                let line_break = r"(?:\r\n|(?!\r\n)[\n-\r\x85\u2028\u2029])";
                (line_break.to_owned(), Atom::Character)
            }
            _ => {
                self.cursor.0 = rest;
                match classes::escape(&mut self.cursor)? {
                    Member::Set(set) => self.push(&set),
                    Member::Character(it) => self.cased(Piece::Text(literal(it))),
                }
                return Ok(Atom::Character);
            }
        };
        self.push(&text);
        Ok(atom)
    }

    /// Reads a back-reference, and returns the number of its group.
    fn reference(&mut self) -> Result<Option<usize>, String> {
        if self.cursor.skip("k<") {
            let name = self.cursor.until(">")?;
            let index = self
                .groups
                .iter()
                .rposition(|it| it.name.as_deref() == Some(name));
            let number = index.map(|it| it + 1).or_else(|| name.parse().ok());
            return Ok(Some(
                number.ok_or_else(|| format!("no group is named {name}"))?,
            ));
        }
        let mut ahead = Cursor(self.cursor.0);
        let number = ahead.number(10, 9).map(|it| it as usize);
        // Other numbers are octal character codes.
        let is_group = |it: &usize| *it <= self.groups.len().max(9);
        let number = number.filter(|it| !self.cursor.0.starts_with('0') && is_group(it));
        Ok(number.inspect(|_| self.cursor = ahead))
    }

    fn group(&mut self) -> Result<Atom, String> {
        let (start, outer) = (self.pieces.len(), (self.modes, self.is_behind));
        let first_group = self.groups.len();
        let mut kinds = ["?=", "?!", "?<=", "?<!", "?>"].into_iter();
        let kind = kinds.find(|it| self.cursor.skip(it));
        match kind {
            Some("?>") => self.push("(?:"),
            Some(look) => {
                self.is_behind = look.contains('<');
                self.push(&format!("({look}"));
            }
            None if self.cursor.skip("?<") || self.cursor.skip("?P<") => self.capture(Some(">"))?,
            None if self.cursor.skip("?'") => self.capture(Some("'"))?,
            None if !self.cursor.skip("?") => self.capture(None)?,
            None if self.flags()? == ')' => return Ok(Atom::None),
            None => self.push("(?:"),
        }
        let own = first_group..self.groups.len();
        self.level += 1;
        if self.level > LEVELS_MAX {
            return Err(format!(
                "groups are nested more than {LEVELS_MAX} levels deep"
            ));
        }
        self.sequence()?;
        self.level -= 1;
        self.groups[own]
            .iter_mut()
            .for_each(|it| it.is_optional = false);
        (self.modes, self.is_behind) = outer;
        self.push(")");
        match kind {
            Some("?>") => self.make_atomic(start).map(|()| Atom::Group),
            Some(_) => Ok(Atom::None),
            None => Ok(Atom::Group),
        }
    }

    fn capture(&mut self, name_end: Option<&str>) -> Result<(), String> {
        let name = name_end.map(|end| self.cursor.until(end)).transpose()?;
        if name.is_some_and(|it| !it.starts_with(|it: char| it.is_alphabetic() || it == '_')) {
            return Err("a group's name must begin with a letter".to_owned());
        }
        let name = name.map(str::to_owned);
        self.groups.push(Group {
            name,
            is_optional: true,
            ..Group::default()
        });
        self.pieces
            .push(Piece::Open(Id::Original(self.groups.len())));
        Ok(())
    }

    /// Applies the flags after `(?`, and returns the character that ends them.
    fn flags(&mut self) -> Result<char, String> {
        let mut is_on = true;
        loop {
            match self.cursor.next().ok_or("`)` is missing")? {
                end @ (':' | ')') => return Ok(end),
                '-' => is_on = false,
                'i' => self.modes.ignores_case = is_on,
                'm' => self.modes.anchors_lines = is_on,
                's' => self.modes.dot_matches_all = is_on,
                'x' => self.modes.is_extended = is_on,
                other => return Err(format!("(?{other} is not supported")),
            }
        }
    }
}
