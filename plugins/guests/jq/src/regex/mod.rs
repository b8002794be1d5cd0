//! Regular expressions in jq's dialect, which are translated for the ECMAScript engine `regress`.

mod classes;
mod cursor;
mod translate;

use std::cell::RefCell;
use std::iter::from_fn;
use std::ops::Range;
use std::rc::Rc;

use translate::{Group, Modes};

/// Most compiled patterns that are kept for later events.
const CACHED_MAX: usize = 32;

/// A compiled pattern with its flags.
pub(crate) struct Regex {
    pattern: String,
    flags: String,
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
pub(crate) struct Regexes(RefCell<Vec<Rc<Regex>>>);

impl Regexes {
    /// Compiles a pattern, unless it is cached. The error is a message.
    pub(crate) fn get(
        &self,
        pattern: &str,
        flags: &str,
        reads: Reads,
    ) -> Result<Rc<Regex>, String> {
        let regex = self
            .cached(pattern, flags)
            .map_err(|it| format!("invalid regex: {it}"))?;
        let mut forgotten = regex.groups.iter().filter(|it| it.is_forgotten);
        let is_read = |group: &Group| match reads {
            Reads::Nothing => false,
            Reads::NamedGroups => group.name.is_some(),
            Reads::AllGroups => true,
        };
        match forgotten.any(is_read) {
            true => Err("invalid regex: an optional group inside a repetition cannot capture; write it as (?:…)".to_owned()),
            false => Ok(regex),
        }
    }

    fn cached(&self, pattern: &str, flags: &str) -> Result<Rc<Regex>, String> {
        let mut cache = self.0.borrow_mut();
        let is_same = |it: &&Rc<Regex>| it.pattern == pattern && it.flags == flags;
        if let Some(regex) = cache.iter().find(is_same) {
            return Ok(Rc::clone(regex));
        }
        let regex = Rc::new(Regex::new(pattern, flags)?);
        cache.truncate(CACHED_MAX - 1);
        cache.push(Rc::clone(&regex));
        Ok(regex)
    }
}

impl Regex {
    fn new(pattern: &str, flags: &str) -> Result<Self, String> {
        if let Some(flag) = flags.chars().find(|it| !"gimnpsx".contains(*it)) {
            return Err(format!("the flag {flag} is not supported"));
        }
        let modes = Modes {
            ignores_case: flags.contains('i'),
            is_extended: flags.contains('x'),
            dot_matches_all: flags.contains(['m', 'p']),
            anchors_lines: false,
        };
        let (source, groups) = translate::translate(pattern, modes)?;
        Ok(Self {
            pattern: pattern.to_owned(),
            flags: flags.to_owned(),
            engine: compile(&source)?,
            groups,
        })
    }

    /// The first match, or with the flag `g` all of them.
    pub(crate) fn matches<'r>(&'r self, text: &'r str) -> impl Iterator<Item = Match<'r>> {
        let (is_global, skips_empty) = (self.flags.contains('g'), self.flags.contains('n'));
        let mut found = self.engine.find_iter(text);
        let next = move || {
            let found = found.find(|it| !skips_empty || !it.range.is_empty())?;
            let groups = &self.groups;
            Some(Match { groups, found })
        };
        from_fn(next).take(if is_global { usize::MAX } else { 1 })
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
