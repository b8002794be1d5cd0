//! Regular expressions in jq's dialect, which are translated for the ECMAScript engine `regress`.

mod classes;
mod cursor;
mod translate;

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use translate::{Group, Modes};

/// Most computed patterns that are kept for later events. Literal ones are all kept.
const COMPUTED_MAX: usize = 128;

/// A pattern with its flags.
pub(crate) struct Regex {
    compiled: Rc<Compiled>,
    is_global: bool,
    skips_empty: bool,
}

struct Compiled {
    pattern: String,
    modes: Modes,
    engine: regress::Regex,
    groups: Vec<Group>,
}

/// A match of a [`Regex`], in bytes.
pub(crate) struct Match<'r> {
    groups: &'r [Group],
    found: regress::Match,
}

/// The groups whose matches a function can return.
#[derive(Clone, Copy)]
pub(crate) enum Reads {
    Nothing,
    NamedGroups,
    AllGroups,
}

/// The patterns that have been compiled.
#[derive(Default)]
pub(crate) struct Regexes {
    all: RefCell<Vec<Rc<Compiled>>>,
    /// How many of the first ones are literal.
    literals: usize,
}

impl Regexes {
    /// Compiles a pattern of the expression, and keeps it.
    pub(crate) fn add_literal(
        &mut self,
        pattern: &str,
        flags: &str,
        reads: Reads,
    ) -> Result<(), String> {
        self.get(pattern, flags, reads)?;
        self.literals = self.all.get_mut().len();
        Ok(())
    }

    /// Compiles a pattern, unless it is cached. The error is a message.
    pub(crate) fn get(&self, pattern: &str, flags: &str, reads: Reads) -> Result<Regex, String> {
        let compiled = self.compiled(pattern, flags);
        let compiled = compiled.map_err(|it| format!("invalid regex: {it}"))?;
        let is_read = |group: &Group| match reads {
            Reads::Nothing => false,
            Reads::NamedGroups => group.name.is_some(),
            Reads::AllGroups => true,
        };
        if compiled
            .groups
            .iter()
            .any(|it| it.is_forgotten && is_read(it))
        {
            let reason = "an optional group inside a repetition cannot capture; write it as (?:…)";
            return Err(format!("invalid regex: {reason}"));
        }
        Ok(Regex {
            compiled,
            is_global: flags.contains('g'),
            skips_empty: flags.contains('n'),
        })
    }

    fn compiled(&self, pattern: &str, flags: &str) -> Result<Rc<Compiled>, String> {
        if let Some(flag) = flags.chars().find(|it| !"gimnpsx".contains(*it)) {
            return Err(format!("the flag {flag} is not supported"));
        }
        let modes = Modes {
            ignores_case: flags.contains('i'),
            is_extended: flags.contains('x'),
            dot_matches_all: flags.contains(['m', 'p']),
            anchors_lines: false,
        };
        let mut all = self.all.borrow_mut();
        if let Some(known) = all
            .iter()
            .find(|it| it.pattern == pattern && it.modes == modes)
        {
            return Ok(Rc::clone(known));
        }
        let (source, groups) = translate::translate(pattern, modes)?;
        let compiled = Rc::new(Compiled {
            pattern: pattern.to_owned(),
            modes,
            engine: compile(&source)?,
            groups,
        });
        all.truncate(self.literals + COMPUTED_MAX - 1);
        all.push(Rc::clone(&compiled));
        Ok(compiled)
    }
}

impl Regex {
    /// The first match, or with the flag `g` all of them.
    pub(crate) fn matches<'r>(&'r self, text: &'r str) -> impl Iterator<Item = Match<'r>> {
        let Compiled { engine, groups, .. } = &*self.compiled;
        let found = engine.find_iter(text);
        let found = found.filter(|it| !self.skips_empty || !it.range.is_empty());
        let count = if self.is_global { usize::MAX } else { 1 };
        found.take(count).map(move |found| Match { groups, found })
    }
}

impl Match<'_> {
    pub(crate) fn range(&self) -> Range<usize> {
        self.found.range()
    }

    /// The name of each group, and what it matched.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (Option<&str>, Option<Range<usize>>)> {
        let groups = self.groups.iter();
        groups.map(|group| (group.name.as_deref(), self.found.group(group.number)))
    }
}

/// Compiles an ECMAScript pattern. The flag `v` allows nested classes.
fn compile(source: &str) -> Result<regress::Regex, String> {
    regress::Regex::with_flags(source, "uv").map_err(|error| error.text.to_lowercase())
}
