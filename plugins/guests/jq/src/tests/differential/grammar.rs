//! Generates text from a grammar, and cases from `grammar.txt`, which describes the format.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use fastrand::Rng;

/// The alternatives of each rule: those that end the recursion, and the others.
pub(crate) type Rules = BTreeMap<&'static str, [Vec<&'static str>; 2]>;

static RULES: LazyLock<Rules> = LazyLock::new(|| parse_rules(include_str!("grammar.txt")));

pub(crate) fn parse_rules(grammar: &'static str) -> Rules {
    let (mut rules, mut name) = (Rules::new(), "");
    let lines = grammar.lines();
    for line in lines.filter(|it| !it.is_empty() && !it.starts_with('#')) {
        match line.split_at(2) {
            ("= ", alternatives) => {
                rules.entry(name).or_default()[0].extend(alternatives.split(" ¦ "))
            }
            ("+ ", alternatives) => {
                rules.entry(name).or_default()[1].extend(alternatives.split(" ¦ "))
            }
            _ => name = line,
        }
    }
    rules
}

/// The rules for values of one type. One can stand in for another, which provokes errors.
const TYPED: [&str; 6] = ["any", "number", "string", "boolean", "array", "object"];

/// An expression and its input.
pub(crate) struct Case {
    pub(crate) expression: String,
    pub(crate) input: String,
    /// Whether it has a generated pattern, which can be invalid or unsupported.
    pub(crate) may_be_refused: bool,
}

pub(crate) struct Generator {
    rules: &'static Rules,
    pub(crate) random: Rng,
    has_pattern: bool,
}

impl Case {
    pub(crate) fn new(seed: u64) -> Self {
        let mut generator = Generator::new(&RULES, seed);
        let depth = generator.random.u32(2..=4);
        Self {
            expression: generator.expand("case", depth + 1),
            input: generator.expand("input", 3),
            may_be_refused: generator.has_pattern,
        }
    }
}

impl Generator {
    pub(crate) fn new(rules: &'static Rules, seed: u64) -> Self {
        Self {
            rules,
            random: Rng::with_seed(seed),
            has_pattern: false,
        }
    }

    pub(crate) fn expand(&mut self, mut rule: &str, depth: u32) -> String {
        let is_typed = TYPED.contains(&rule);
        if is_typed && self.random.u32(..15) == 0 {
            rule = TYPED[self.random.usize(..TYPED.len())];
        }
        self.has_pattern |= rule == "pattern";
        let [leaves, branches] = self.rules.get(rule).expect(rule);
        let ends = branches.is_empty() || depth == 0 || self.random.u32(..4) == 0;
        let alternatives = if ends && !leaves.is_empty() {
            leaves
        } else {
            branches
        };
        let mut parts = alternatives[self.random.usize(..alternatives.len())].split(['‹', '›']);
        let mut text = parts.next().unwrap_or_default().to_owned();
        while let (Some(inner), Some(after)) = (parts.next(), parts.next()) {
            text = text + &self.expand(inner, depth.saturating_sub(1)) + after;
        }
        if is_typed || rule == "path" {
            format!("({text})")
        } else {
            text
        }
    }
}
