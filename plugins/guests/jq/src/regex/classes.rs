//! Translates the parts of a pattern that match one character: escapes and classes.

use super::compile;
use super::cursor::Cursor;

/// The members of `\w`.
pub(super) const WORD: &str = r"\p{Alphabetic}\p{M}\p{Nd}\p{Pc}";

/// The POSIX classes, which cover all of Unicode in jq.
const NAMED: [(&str, &str); 14] = [
    ("alnum", r"\p{Alphabetic}\p{Nd}"),
    ("alpha", r"\p{Alphabetic}"),
    ("ascii", r"\p{ASCII}"),
    ("blank", r"\p{Zs}\t"),
    ("cntrl", r"\p{Cc}"),
    ("digit", r"\p{Nd}"),
    ("graph", r"[^\p{White_Space}\p{Cc}\p{Cn}]"),
    ("lower", r"\p{Lowercase}"),
    ("print", r"[^\p{Cc}\p{Cn}]"),
    ("punct", r"\p{P}\p{S}"),
    ("space", r"\p{White_Space}"),
    ("upper", r"\p{Uppercase}"),
    ("word", WORD),
    ("xdigit", "0-9A-Fa-f"),
];

/// What an escape or a member of a class stands for.
pub(super) enum Member {
    Character(char),
    /// An ECMAScript class.
    Set(String),
}

/// A character in a form that is literal in any place.
pub(super) fn literal(character: char) -> String {
    format!("\\u{{{:x}}}", u32::from(character))
}

fn set(members: &str, is_negated: bool) -> Member {
    Member::Set(format!("[{}{members}]", if is_negated { "^" } else { "" }))
}

fn named(name: &str) -> Option<&'static str> {
    let found = NAMED.iter().find(|it| it.0.eq_ignore_ascii_case(name));
    found.map(|it| it.1)
}

/// Reads what follows a backslash.
pub(super) fn escape(cursor: &mut Cursor<'_>) -> Result<Member, String> {
    let code = |code: Option<u32>| {
        code.and_then(char::from_u32)
            .ok_or("invalid character code")
    };
    // Without braces, a larger code is a byte of UTF-8.
    let byte = |byte: Option<u32>| code(byte.filter(|it| *it < 0x80));
    if cursor.0.starts_with(|it: char| it.is_digit(8)) {
        return Ok(Member::Character(byte(cursor.number(8, 3))?));
    }
    let letter = cursor.next().ok_or("the pattern ends with a backslash")?;
    Ok(Member::Character(match letter {
        'd' | 'D' => return Ok(set(r"\p{Nd}", letter == 'D')),
        's' | 'S' => return Ok(set(r"\p{White_Space}", letter == 'S')),
        'w' | 'W' => return Ok(set(WORD, letter == 'W')),
        'p' | 'P' if cursor.skip("{") => {
            let is_negated = (letter == 'P') != cursor.skip("^");
            return Ok(set(&property(cursor.until("}")?)?, is_negated));
        }
        'x' if cursor.skip("{") => code(u32::from_str_radix(cursor.until("}")?, 16).ok())?,
        'x' => byte(cursor.number(16, 2))?,
        'a' => '\x07',
        'b' => '\x08',
        'e' => '\x1b',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        _ if "cgopuyGKPQXY".contains(letter) => return Err(format!("\\{letter} is not supported")),
        other => other,
    }))
}

/// The members of `\p{name}`.
fn property(name: &str) -> Result<String, String> {
    if name.eq_ignore_ascii_case("punct") {
        return Ok(r"\p{P}".to_owned());
    }
    let is_plain = name.chars().all(|it| it.is_ascii_alphabetic() || it == '_');
    let (first, rest) = name.split_at(name.ceil_char_boundary(1));
    let capitalized = first.to_ascii_uppercase() + rest;
    let candidates = ["", "Script="].map(|kind| format!("\\p{{{kind}{capitalized}}}"));
    let mut known = candidates
        .into_iter()
        .filter(|it| is_plain && compile(it).is_ok());
    let members = named(name).map(str::to_owned).or_else(|| known.next());
    members.ok_or_else(|| format!("unknown character property {name}"))
}

/// Reads what follows `[`. Classes do not nest, and have no operators.
pub(super) fn class(cursor: &mut Cursor<'_>) -> Result<String, String> {
    let mut class = String::from(if cursor.skip("^") { "[^" } else { "[" });
    loop {
        match member(cursor)? {
            Member::Set(members) => class.push_str(&members),
            Member::Character(first) => {
                class.push_str(&literal(first));
                if !cursor.0.starts_with("-]") && cursor.skip("-") {
                    match member(cursor)? {
                        Member::Character(last) if first <= last => {
                            class = class + "-" + &literal(last);
                        }
                        _ => return Err(format!("the range from {first} has an invalid end")),
                    }
                }
            }
        }
        if cursor.skip("]") {
            return Ok(class + "]");
        }
    }
}

fn member(cursor: &mut Cursor<'_>) -> Result<Member, String> {
    let posix = cursor
        .0
        .strip_prefix("[:")
        .and_then(|it| it.split_once(":]"));
    if let Some((name, rest)) = posix.filter(|(name, _)| !name.contains(']')) {
        cursor.0 = rest;
        let members = named(name.strip_prefix('^').unwrap_or(name));
        let members = members.ok_or_else(|| format!("unknown class [:{name}:]"))?;
        return Ok(set(members, name.starts_with('^')));
    }
    match cursor.next().ok_or("`]` is missing")? {
        '\\' => escape(cursor),
        character => Ok(Member::Character(character)),
    }
}
