//! Finds the paths of an event's data that a jq expression reads.
//!
//! This is a scan and no parser, so that any text costs linear time. A path that it gets wrong is
//! harmless: only a field that the events did have can be reported.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::limit;

/// The most paths that are taken from one expression.
const PATHS_MAX: usize = 256;

/// A pair of brackets, or an `if` with its `end`.
#[derive(Clone, Default)]
struct Level {
    opener: char,
    /// The path of the input at its start.
    outer: String,
    /// The path of the input at the current place.
    input: String,
    /// Whether it has the arguments of `any` or `all`, where the first is the input of the second.
    is_quantifier: bool,
}

struct Scan<'t> {
    rest: &'t str,
    level: Level,
    enclosing: Vec<Level>,
    /// The last token, if it is a symbol; `.` after a path or a value.
    previous: char,
    /// The last word, if only a bracket has followed it.
    word: &'t str,
    /// The paths that `as` has bound.
    variables: BTreeMap<&'t str, String>,
    paths: BTreeSet<String>,
}

/// Returns the paths, each as names joined by dots. Indexes of arrays are left out.
pub(super) fn paths(expression: &str) -> BTreeSet<String> {
    let mut scan = Scan {
        rest: expression,
        level: Level::default(),
        enclosing: Vec::new(),
        previous: '(',
        word: "",
        variables: BTreeMap::new(),
        paths: BTreeSet::new(),
    };
    while scan.paths.len() < PATHS_MAX && scan.step().is_some() {}
    scan.paths
}

impl<'t> Scan<'t> {
    /// Reads the next token. Returns `None` at the end.
    fn step(&mut self) -> Option<()> {
        let follows_value = self.previous == '.' && self.rest.starts_with('.');
        self.rest = self.rest.trim_start();
        let next = self.rest.chars().next()?;
        let word = std::mem::take(&mut self.word);
        if next == '.' {
            let input = Some(self.level.input.clone());
            self.read_path(input.filter(|_| !follows_value));
            return Some(());
        }
        if next == '$' {
            let (name, rest) = split_name(&self.rest[1..]);
            self.rest = rest;
            self.read_path(self.variables.get(name).cloned());
            return Some(());
        }
        if is_in_name(next) {
            self.read_word();
            return Some(());
        }

        self.rest = &self.rest[next.len_utf8()..];
        let before = std::mem::replace(&mut self.previous, next);
        match next {
            '#' => {
                self.rest = self.rest.split_once('\n')?.1;
                self.previous = before;
            }
            '"' => self.skip_string(),
            '(' | '[' | '{' => {
                self.open(next);
                self.level.is_quantifier = ["any", "all"].contains(&word);
            }
            ')' | ']' | '}' => self.close(),
            '?' => self.previous = '.',
            ';' if self.level.is_quantifier => {}
            ';' => self.level.input.clone_from(&self.level.outer),
            ',' if self.level.opener == '{' => self.level.input.clone_from(&self.level.outer),
            _ => {}
        }
        Some(())
    }

    /// Reads `.a.b[0]["c"]` below `base`. Without one, as after a call, it is no path of the data.
    fn read_path(&mut self, base: Option<String>) {
        let begins_term = "(|[;:".contains(self.previous);
        let is_of_data = base.is_some();
        let mut path = base.unwrap_or_default();
        let start = self.rest.len();
        while let Some(name) = self.next_name() {
            if !name.is_empty() && !path.is_empty() {
                path.push('.');
            }
            path.push_str(name);
        }
        if self.rest.len() == start {
            self.rest = self.rest.strip_prefix('.').unwrap_or(self.rest);
        }
        self.previous = '.';
        if !is_of_data || path.len() > limit::FILTER_PATH_BYTES_MAX {
            return;
        }

        let following = self.rest.trim_start();
        let is_piped = following.starts_with('|') && !following.starts_with("|=");
        let is_quantified = self.level.is_quantifier && following.starts_with(';');
        if begins_term && (is_piped || is_quantified) {
            self.level.input.clone_from(&path);
        }

        let binding = following.strip_prefix("as ");
        if let Some(binding) = binding.and_then(|rest| rest.trim_start().strip_prefix('$')) {
            let (name, rest) = split_name(binding);
            self.variables.insert(name, path.clone());
            self.rest = rest;
        }

        let is_assigned = following.starts_with('=') && !following.starts_with("==");
        if !is_assigned && !path.is_empty() {
            self.paths.insert(path);
        }
    }

    /// Reads one step of a path. An index or a `?` has an empty name.
    fn next_name(&mut self) -> Option<&'t str> {
        let rest = self.rest;
        let undotted = rest.strip_prefix('.');
        let (name, following) = if let Some(following) = rest.strip_prefix('?') {
            ("", following)
        } else if let Some(inside) = undotted.unwrap_or(rest).strip_prefix('[') {
            let (name, following) = match inside.strip_prefix('"') {
                Some(quoted) => plain_string(quoted)?,
                None => (
                    "",
                    inside.trim_start_matches(|next| "-:0123456789".contains(next)),
                ),
            };
            (name, following.strip_prefix(']')?)
        } else if let Some(quoted) = undotted?.strip_prefix('"') {
            plain_string(quoted)?
        } else {
            Some(split_name(undotted?)).filter(|(name, _)| !name.is_empty())?
        };
        self.rest = following;
        Some(name)
    }

    fn read_word(&mut self) {
        let (word, rest) = split_name(self.rest);
        self.rest = rest;

        // `{total}` is short for `{total: .total}`.
        let begins_member = self.level.opener == '{' && "{,".contains(self.previous);
        if begins_member && rest.trim_start().starts_with([',', '}']) {
            let path = format!("{}.{word}", self.level.input);
            self.paths.insert(path.trim_start_matches('.').to_owned());
        }

        self.previous = '.';
        self.word = word;
        match word {
            _ if begins_member => {}
            "if" => self.open('i'),
            "then" | "elif" | "else" => {
                self.level.input.clone_from(&self.level.outer);
                self.previous = '(';
            }
            "end" if self.level.opener == 'i' => self.close(),
            _ => {}
        }
    }

    /// Skips text up to its closing quote, or to an interpolation.
    fn skip_string(&mut self) {
        self.previous = '.';
        let mut characters = self.rest.chars();
        while let Some(next) = characters.next() {
            if next == '"' {
                break;
            }
            if next == '\\' && characters.next() == Some('(') {
                self.open('"');
                break;
            }
        }
        self.rest = characters.as_str();
    }

    fn open(&mut self, opener: char) {
        let inner = Level {
            opener,
            outer: self.level.input.clone(),
            input: self.level.input.clone(),
            is_quantifier: false,
        };
        let outer = std::mem::replace(&mut self.level, inner);
        self.enclosing.push(outer);
        self.previous = if opener == '{' { '{' } else { '(' };
    }

    fn close(&mut self) {
        let outer = self.enclosing.pop().unwrap_or_default();
        let closed = std::mem::replace(&mut self.level, outer);
        self.previous = '.';
        if closed.opener == '"' {
            self.skip_string();
        }
    }
}

fn is_in_name(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

fn split_name(text: &str) -> (&str, &str) {
    text.split_at(text.find(|next| !is_in_name(next)).unwrap_or(text.len()))
}

/// Splits a string without escapes from what follows its closing quote.
fn plain_string(text: &str) -> Option<(&str, &str)> {
    let (content, following) = text.split_at(text.find(['"', '\\'])?);
    Some((content, following.strip_prefix('"')?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_of_a_jq_rule_are_found() {
        for (expression, expected) in [
            ("select(.total > 150.5)", "total"),
            (
                r#"to(lookup("c"; .customer.id).region // "us")"#,
                "customer.id",
            ),
            (
                ".order | select(.total > 1) | .items[0].sku",
                "order order.items.sku order.total",
            ),
            (".items[] | .price?", "items items.price"),
            (".items | map(.price) | add", "items items.price"),
            ("{id, sum: .a | .b, c: .c}", "a a.b c id"),
            (r#".["x y"].z, ."w""#, "w x y.z"),
            (r#""to \(.name) .not \(.b + ")")" # .no"#, "b name"),
            (".plan = .tier | .n |= 1 | del(.card)", "card n tier"),
            ("if .a | length > 0 then .b else .c end | .d", "a b c d"),
            (".x as $v | $v.y, $event.type, .[.k], ..", "k x x.y"),
            (". as $e | select($e.customer.tier == 1)", "customer.tier"),
            (
                "select(any(.items[]; .price > 10)) | .id",
                "id items items.price",
            ),
            (
                "reduce .items[] as $i (0; . + $i.price)",
                "items items.price",
            ),
            (r#"). ."open ["#, ""),
        ] {
            let paths = Vec::from_iter(paths(expression)).join(" ");
            assert_eq!(paths, expected, "{expression}");
        }
    }
}
