//! `match` filters: SNS filter policies, on attributes or on JSON data.
//!
//! A policy is an object. A property of it holds when any condition of its list does; the object
//! holds when all of its properties do; `$or` holds when any of its objects does. On data, an
//! object in place of a list goes one level down, and arrays in the data are looked through at
//! every level: a property holds when any of the values at its place satisfies it. Different
//! properties may be satisfied by different items of the same array.
//!
//! `exists` is about values, not objects: a property whose value is an object, null or the empty
//! string does not exist. On data, a dot in a name equals a level of nesting: `{"a.b": …}` and
//! `{"a": {"b": …}}` are the same policy, and see the member `b` of `a` as well as the member
//! `a.b`. Unlike in SNS, numbers of any size are compared exactly, `$or` that is not a list of two
//! or more objects is refused instead of read as a property, and the limits are
//! [`limit::FILTER_CONDITIONS_MAX`], [`limit::FILTER_DEPTH_MAX`] and
//! [`limit::FILTER_WILDCARDS_MAX`].

use serde_json::{Map, Value};

use crate::event::{Event, is_attribute_name};
use crate::filter::budget::{Budget, Cost, Exhausted};
use crate::filter::condition::{Condition, Leaf, OPERATORS};
use crate::filter::data::Values;
use crate::filter::{Absence, Scope, invalid, report};
use crate::limit;
use crate::problem::{self, Problem};

const NESTED: &str = "must be a list: attributes are not nested. To match attributes and data, \
                      keep the attributes here, and select by the data with a jq stage";

/// A compiled policy.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Policy(Expression);

#[derive(Clone, Debug, PartialEq)]
enum Expression {
    All(Box<[Self]>),
    Any(Box<[Self]>),
    Test(Test),
}

/// The conditions on one property, any of which is enough.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Test {
    /// The name of the attribute, or the names from the root of the data down, joined by dots.
    pub(super) place: Box<str>,
    pub(super) conditions: Box<[Condition]>,
    cost: Cost,
}

/// Why a policy is compiled.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    /// To find its problems. The result has no tests.
    Check,
    Run,
}

/// The first property below `policy` whose path is too long. `bytes` is the length of the path of
/// `policy`, with the dot after it.
pub(super) fn long_path(policy: &Value, pointer: &str, bytes: usize) -> Option<Problem> {
    let bytes_max = limit::FILTER_PATH_BYTES_MAX;
    policy.as_object()?.iter().find_map(|(name, value)| {
        let pointer = problem::child(pointer, name);
        if name == "$or" {
            let mut alternatives = value.as_array()?.iter().enumerate();
            return alternatives.find_map(|(index, alternative)| {
                long_path(
                    alternative,
                    &problem::child(&pointer, &index.to_string()),
                    bytes,
                )
            });
        }

        let bytes = bytes + name.len();
        if bytes > bytes_max {
            let detail =
                format!("a property path must have at most {bytes_max} bytes, got {bytes}");
            return Some(Problem::new(pointer, "out_of_range", detail));
        }
        long_path(value, &pointer, bytes + 1)
    })
}

impl Policy {
    /// Compiles a policy, and reports its problems. If there are any, the result must not be used.
    pub(super) fn compile<'c>(
        policy: &'c Value,
        scope: Scope,
        purpose: Purpose,
        problems: &'c mut Vec<Problem>,
    ) -> Self {
        let mut compiler = Compiler {
            scope,
            purpose,
            problems,
            conditions: 0,
            path: Vec::new(),
        };
        let expression = compiler.object(policy, "/filter/match", 1);
        compiler.check_conditions();
        Self(expression)
    }

    pub(super) fn matches_attributes(
        &self,
        event: &Event,
        budget: &mut Budget,
    ) -> Result<bool, Exhausted> {
        self.0.holds(&mut |test| {
            budget.spend(event.extensions.len() / 4)?;
            let value = event.attribute(&test.place);
            let leaf = value.as_deref().map(Leaf::Attribute);
            test.holds_for(leaf.iter(), budget)
        })
    }

    /// Whether the policy matches an event. `values` has the event's values for `scope`.
    pub(super) fn matches_values(
        &self,
        scope: Scope,
        absence: Absence,
        values: &Values<'_>,
        budget: &mut Budget,
    ) -> Result<bool, Exhausted> {
        if scope == Scope::Data && values.read_error().is_some() {
            return Ok(false);
        }

        let is_strict = scope == Scope::Message && absence == Absence::Strict;
        let has_any = std::cell::LazyCell::new(|| values.has_message_attributes());
        self.0.holds(&mut |test| {
            let at_path = values.at(scope, &test.place).iter();
            let holds = test.holds_for(at_path.map(|(_, leaf)| leaf), budget)?;
            Ok(holds && (!is_strict || !test.matches_absence() || *has_any))
        })
    }

    /// Whether the policy holds if none of its properties exists.
    pub(super) fn matches_no_values(&self) -> bool {
        self.0.holds(&mut |test| Ok(test.matches_absence())) == Ok(true)
    }

    /// Visits the conditions on each property.
    pub(super) fn each_test<'s>(&'s self, visit: &mut impl FnMut(&'s Test)) {
        self.0.each_test(visit);
    }

    /// Returns the cheapest set of tests such that every matching event passes one of them, and the
    /// sum of their costs. A test without a cost cannot be in the set; `None` if there is no such
    /// set.
    pub(super) fn cheapest_tests(
        &self,
        cost: &impl Fn(&Test) -> Option<usize>,
    ) -> Option<(usize, Vec<&Test>)> {
        self.0.cheapest_tests(cost)
    }
}

impl Expression {
    fn holds(
        &self,
        test: &mut impl FnMut(&Test) -> Result<bool, Exhausted>,
    ) -> Result<bool, Exhausted> {
        let (parts, decisive) = match self {
            Self::All(parts) => (parts, false),
            Self::Any(parts) => (parts, true),
            Self::Test(own) => return test(own),
        };
        for part in parts {
            if part.holds(test)? == decisive {
                return Ok(decisive);
            }
        }
        Ok(!decisive)
    }

    fn cheapest_tests(
        &self,
        cost: &impl Fn(&Test) -> Option<usize>,
    ) -> Option<(usize, Vec<&Test>)> {
        match self {
            Self::All(parts) => {
                let selections = parts.iter().filter_map(|part| part.cheapest_tests(cost));
                selections.min_by_key(|(cost, _)| *cost)
            }
            Self::Any(parts) => {
                let selections = parts.iter().map(|part| part.cheapest_tests(cost));
                let (costs, tests): (Vec<_>, Vec<_>) = selections.collect::<Option<_>>()?;
                Some((costs.iter().sum(), tests.concat()))
            }
            Self::Test(own) => Some((cost(own)?, vec![own])),
        }
    }

    fn each_test<'s>(&'s self, visit: &mut impl FnMut(&'s Test)) {
        match self {
            Self::All(parts) | Self::Any(parts) => {
                parts.iter().for_each(|part| part.each_test(visit));
            }
            Self::Test(own) => visit(own),
        }
    }
}

impl Test {
    /// Whether the test holds for the values at its place.
    fn holds_for<'v, 'e: 'v>(
        &self,
        leaves: impl Iterator<Item = &'v Leaf<'e>>,
        budget: &mut Budget,
    ) -> Result<bool, Exhausted> {
        // For the lookup of the place, and the search for `Absent`.
        budget.spend(4 + self.place.len() / 16 + self.conditions.len() / 8)?;
        let mut is_present = false;
        for leaf in leaves {
            budget.spend(self.cost.of(leaf.text().map_or(0, str::len)))?;
            if self.matches(leaf) {
                return Ok(true);
            }
            is_present |= leaf.is_present();
        }
        Ok(!is_present && self.matches_absence())
    }

    fn matches(&self, leaf: &Leaf<'_>) -> bool {
        self.conditions
            .iter()
            .any(|condition| condition.matches(leaf))
    }

    pub(super) fn matches_absence(&self) -> bool {
        self.conditions.contains(&Condition::Absent)
    }
}

struct Compiler<'a> {
    scope: Scope,
    purpose: Purpose,
    problems: &'a mut Vec<Problem>,
    /// Conditions so far.
    conditions: usize,
    /// The names from the root to the current property.
    path: Vec<&'a str>,
}

/// A placeholder for an invalid part, whose problem has been reported.
fn nothing() -> Expression {
    Expression::Any([].into())
}

impl<'a> Compiler<'a> {
    fn object(&mut self, value: &'a Value, pointer: &str, depth: usize) -> Expression {
        let Value::Object(members) = value else {
            return self.refuse(pointer, "must be an object");
        };
        if members.is_empty() {
            return self.refuse(pointer, "must not be empty");
        }
        if depth > limit::FILTER_DEPTH_MAX {
            let detail = format!(
                "must be nested at most {} levels deep",
                limit::FILTER_DEPTH_MAX
            );
            report(self.problems, Problem::new(pointer, "out_of_range", detail));
            return nothing();
        }
        let parts = members.iter();
        let parts = parts.map(|(name, value)| self.member(name, value, pointer, depth));
        Expression::All(parts.collect())
    }

    fn member(
        &mut self,
        name: &'a str,
        value: &'a Value,
        pointer: &str,
        depth: usize,
    ) -> Expression {
        let pointer = problem::child(pointer, name);
        if name == "$or" {
            return self.alternatives(value, &pointer, depth);
        }
        if self.scope == Scope::Attributes && !is_attribute_name(name) {
            let detail = "invalid attribute name: only lower-case letters and digits are \
                 allowed; to match properties of the data alone, set scope to \"data\"";
            return self.refuse(&pointer, detail);
        }
        self.path.push(name);
        let expression = match value {
            Value::Array(conditions) => self.test(conditions, &pointer),
            Value::Object(_) if self.scope == Scope::Data => {
                self.object(value, &pointer, depth + 1)
            }
            Value::Object(_) => self.refuse(&pointer, NESTED),
            _ => self.refuse(&pointer, "must be a list of conditions, or an object: write [250] or [\"eu\"] to match one value"),
        };
        self.path.pop();
        expression
    }

    fn alternatives(&mut self, value: &'a Value, pointer: &str, depth: usize) -> Expression {
        let alternatives = value.as_array().map(Vec::as_slice).unwrap_or_default();
        if alternatives.len() < 2 {
            return self.refuse(pointer, "must be a list of two or more objects");
        }
        let parts = alternatives.iter().enumerate().map(|(index, alternative)| {
            let pointer = problem::child(pointer, &index.to_string());
            self.check_alternative(alternative.as_object(), &pointer);
            self.object(alternative, &pointer, depth + 1)
        });
        Expression::Any(parts.collect())
    }

    fn check_alternative(&mut self, alternative: Option<&Map<String, Value>>, pointer: &str) {
        let names = alternative.into_iter().flat_map(Map::keys);
        for name in names.filter(|name| OPERATORS.contains(&name.as_str())) {
            let detail = "an operator is not allowed here: name a property, followed by a list of \
                          its conditions";
            self.refuse(&problem::child(pointer, name), detail);
        }
    }

    fn test(&mut self, conditions: &[Value], pointer: &str) -> Expression {
        if conditions.is_empty() {
            return self.refuse(pointer, "must have at least one condition");
        }
        let conditions = conditions
            .iter()
            .enumerate()
            .filter_map(|(index, condition)| {
                let pointer = problem::child(pointer, &index.to_string());
                Condition::parse(condition, &pointer, self.problems)
            });
        let conditions: Box<[Condition]> = conditions.collect();
        self.conditions += conditions.iter().map(Condition::weight).sum::<usize>();
        // Each test has a copy of its path, so none is built for a policy that will not run.
        let is_refused =
            self.conditions > limit::FILTER_CONDITIONS_MAX || !self.problems.is_empty();
        if is_refused || self.purpose == Purpose::Check {
            return nothing();
        }
        Expression::Test(Test {
            place: self.path.join(".").into(),
            cost: conditions.iter().map(Condition::cost).sum(),
            conditions,
        })
    }

    fn check_conditions(&mut self) {
        let count_max = limit::FILTER_CONDITIONS_MAX;
        if self.conditions > count_max {
            let detail = format!(
                "must have at most {count_max} conditions, got {}",
                self.conditions
            );
            report(
                self.problems,
                Problem::new("/filter/match", "out_of_range", detail),
            );
        }
    }

    fn refuse(&mut self, pointer: &str, detail: &str) -> Expression {
        report(self.problems, invalid(pointer, detail));
        nothing()
    }
}
