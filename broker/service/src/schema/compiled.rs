//! [`Schema`]: compiles a schema and checks data against it, both within budgets.

use std::collections::BTreeMap;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{Draft, Validator};
use millrace_model::{Event, Feature, FormatVersion, Problem, limit, problem};
use serde_json::{Map, Value};

use super::cost::{Counter, ErrorDetail};
use super::ecma;
use super::ecma::Originals;
use super::footprint::Footprint;
use super::keywords;
use super::keywords::{INVALID, find};
use super::pattern;
use super::pattern::{BACKTRACKS_MAX, Pattern};
use super::references;

/// All errors are reported for data up to this size, in bytes. Larger data gets only the first.
const DATA_WITH_ALL_ERRORS_BYTES_MAX: usize = 64 * 1024;

/// No more problems of one document are reported once their texts have so many bytes.
const PROBLEMS_BYTES_MAX: usize = 8 * 1024;

/// Data of one request up to this size, in bytes, is checked inline. More is checked off the
/// threads that serve connections.
const INLINE_BYTES_MAX: usize = 32 * 1024;

/// The same limit for the product of data bytes and schema weight, which bounds the work of a
/// check.
const INLINE_WORK_MAX: usize = 1 << 23;

/// Up to this product for a whole request, a schema cannot look at data too often, and its looks
/// are not counted.
const SURE_WORK_MAX: usize = 1 << 28;

/// The same holds for each document of a larger request, if the schema weighs at most this much.
const SURE_WEIGHT_MAX: usize = 4_096;

/// Data up to this size, in bytes, cannot make `uniqueItems` slow by colliding hashes.
const SURE_UNIQUE_BYTES_MAX: usize = 4_096;

/// How often a schema may look at one document, beside [`BYTE_LOOKS_MAX`]. A million times take a
/// tenth of a second.
const DOCUMENT_LOOKS_MAX: usize = 1_000_000;

/// The same for all documents of one request.
const REQUEST_LOOKS_MAX: usize = 16 * DOCUMENT_LOOKS_MAX;

/// How often a schema may look at a document for each of its bytes.
const BYTE_LOOKS_MAX: usize = 16;

/// The longest `description` of a schema that an error repeats: a line or two.
const DESCRIPTION_BYTES_MAX: usize = 200;

/// The code of data and configurations that break their schema.
const VIOLATION: &str = "schema_violation";

/// Keywords that read all of a value.
const READING_KEYWORDS: [&str; 5] = [
    "contentEncoding",
    "contentMediaType",
    "format",
    "multipleOf",
    "uniqueItems",
];

/// Whether the limits for new schemas apply.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Origin {
    New,
    /// It was accepted, perhaps by a version with other limits.
    Stored,
}

/// A compiled schema.
#[derive(Debug)]
pub(crate) struct Schema {
    validator: Validator,
    /// The text of the schema, with its patterns rewritten.
    text: Value,
    originals: Originals,
    patterns: BTreeMap<String, Pattern>,
    /// A bound on the work for each byte of data: the bytes of the text, and more for expensive
    /// keywords. `None` with references or backtracking, which have no such bound.
    weight: Option<usize>,
    has_unique_items: bool,
    /// Whether a few bytes of data can take long.
    is_slow: bool,
    /// About how many bytes all of this takes.
    pub(super) memory: usize,
}

/// The looks that the documents of one request share.
pub(crate) struct Budget {
    request_bytes: usize,
    left: usize,
}

impl Budget {
    /// The budget of a request whose documents have so many bytes together.
    pub(crate) fn new(request_bytes: usize) -> Self {
        Self {
            request_bytes,
            left: REQUEST_LOOKS_MAX,
        }
    }
}

/// The properties of a schema's keywords that determine the cost of a check.
#[derive(Default)]
struct KeywordStats {
    /// Whether a few bytes of data can take long.
    is_slow: bool,
    has_unique_items: bool,
    /// The number of [`READING_KEYWORDS`].
    readers: usize,
    /// The number of places at which a pattern is matched.
    pattern_uses: usize,
}

impl KeywordStats {
    /// Adds the keywords of one subschema.
    fn add(&mut self, keywords: &Map<String, Value>) {
        self.is_slow |= may_take_long(keywords);
        self.has_unique_items |= keywords.contains_key("uniqueItems");
        self.readers += READING_KEYWORDS
            .iter()
            .filter(|keyword| keywords.contains_key(**keyword))
            .count();

        if keywords.contains_key("pattern") {
            self.pattern_uses += 1;
        }
        let name_patterns = keywords.get("patternProperties").and_then(Value::as_object);
        self.pattern_uses += name_patterns.map_or(0, Map::len);
    }

    /// Returns [`Schema::weight`] for a schema without references; `None` if a pattern backtracks.
    fn weight(&self, schema: &Value, patterns: &BTreeMap<String, Pattern>) -> Option<usize> {
        let mut heaviest = 0;
        for pattern in patterns.values() {
            heaviest = pattern.weight()?.max(heaviest);
        }

        let pattern_weight = heaviest.saturating_mul(self.pattern_uses);
        Some(pattern_weight.saturating_add(schema.to_string().len() + 128 * self.readers))
    }
}

impl Schema {
    /// Checks that a new schema compiles on every node of a cluster with this format.
    ///
    /// # Errors
    /// Those of [`Schema::compile`].
    pub(super) fn check_new(schema: &Value, format: FormatVersion) -> Result<(), Problem> {
        let compiled = Self::compile(schema.clone(), Origin::New)?;

        if !format.has(Feature::SchemaAnchors) {
            references::check(schema).map_err(|mut problem| {
                let needed = Feature::SchemaAnchors.since();
                problem.detail = format!(
                    "anchors and embedded ids require format {needed}, but the cluster is at \
                     format {format}: finish its upgrade"
                );
                problem
            })?;
        }

        // Nodes of an older format compile the patterns without rewriting them.
        if format.has(Feature::EcmaPatterns) || compiled.originals.is_empty() {
            return Ok(());
        }
        pattern::validator(schema, BACKTRACKS_MAX)
            .map(drop)
            .map_err(|error| {
                let detail = format!(
                    "`[^]`, `[]`, `[\\b]`, `\\0` and escaped surrogate pairs in a pattern require \
                     format {}, but the cluster is at format {format}: finish its upgrade",
                    Feature::EcmaPatterns.since()
                );
                Problem::new(error.instance_path().as_str(), INVALID, detail)
            })
    }

    /// Compiles a schema by the draft that its `$schema` names, 2020-12 when it names none.
    ///
    /// # Errors
    /// What is wrong with it, with a pointer into the schema.
    pub(super) fn compile(mut schema: Value, origin: Origin) -> Result<Self, Problem> {
        let originals = ecma::rewrite(&mut schema);

        let mut stats = KeywordStats::default();
        let mut visit = |keywords: &Map<String, Value>, pointer: &str| {
            stats.add(keywords);
            unknown_draft(keywords, pointer)
        };
        if let Some(problem) = find(&schema, "", false, &mut visit) {
            return Err(problem);
        }

        // The estimates follow only JSON Pointers, so other references are rewritten as such.
        let has_references = references::check(&schema).or_else(|_| {
            super::anchors::rewrite(&mut schema);
            references::check(&schema)
        })?;

        // Refuse an expensive schema before the validator compiles it.
        let Footprint {
            memory,
            mut patterns,
            excess,
        } = Footprint::of(&schema);
        if origin == Origin::New
            && let Some(detail) = &excess
        {
            return Err(Problem::new("", INVALID, detail));
        }

        let validator = pattern::validator(&schema, BACKTRACKS_MAX).map_err(|error| {
            let reason = pattern::explain(&error).unwrap_or_else(|| error.masked().to_string());
            let detail = format!("the schema cannot be used: {reason}");
            Problem::new(error.instance_path().as_str(), INVALID, detail)
        })?;

        // `null` has no children to descend into, so a reference cycle shows up as too many looks.
        let counter = Counter::new(&schema, &patterns, DOCUMENT_LOOKS_MAX);
        if has_references && origin == Origin::New && counter.looks(&Value::Null).is_none() {
            let detail = "references form a cycle, or apply too many subschemas to one location \
                          in the data";
            return Err(Problem::new("", INVALID, detail));
        }

        for (source, pattern) in &mut patterns {
            pattern.prepare(source);
        }
        let weight = if has_references || excess.is_some() {
            None
        } else {
            stats.weight(&schema, &patterns)
        };
        Ok(Self {
            validator,
            memory: memory.min(limit::SCHEMA_MEMORY_BYTES_MAX) + keywords::memory(&schema),
            text: schema,
            originals,
            patterns,
            weight,
            has_unique_items: stats.has_unique_items,
            is_slow: stats.is_slow,
        })
    }

    /// Whether data of this size is checked fast enough for a thread that serves connections.
    pub(crate) fn is_quick(&self, bytes: usize) -> bool {
        let bytes_max = if self.has_unique_items {
            SURE_UNIQUE_BYTES_MAX
        } else {
            INLINE_BYTES_MAX
        };
        !self.is_slow && bytes <= bytes_max && self.work(bytes) <= INLINE_WORK_MAX
    }

    /// What is wrong with the data of an event; pointers are from `/data` on.
    pub(crate) fn data_problems(&self, event: &Event, budget: &mut Budget) -> Vec<Problem> {
        let Some(data) = event.json_data() else {
            let detail = "the topic has a schema, and the data is not JSON: publish JSON with the \
                          content type application/json";
            return vec![Problem::new("/data", VIOLATION, detail)];
        };
        let bytes = event.data.bytes().len();
        let report_all = bytes <= DATA_WITH_ALL_ERRORS_BYTES_MAX;
        problem::below("/data", self.violations(&data, bytes, report_all, budget))
    }

    /// Returns the problems of `value`, whose text has `bytes`, with pointers into it. Without
    /// `report_all`, returns only the first.
    pub(crate) fn violations(
        &self,
        value: &Value,
        bytes: usize,
        report_all: bool,
        budget: &mut Budget,
    ) -> Vec<Problem> {
        let at_root = |detail: &str| vec![Problem::new("", VIOLATION, detail)];

        // A document always gets the looks for its own bytes, whatever the others have used.
        let own_looks = BYTE_LOOKS_MAX * bytes;
        let shared_looks = budget.left.min(DOCUMENT_LOOKS_MAX);
        let counter = || Counter::new(&self.text, &self.patterns, own_looks + shared_looks);
        if !self.fits_budget_by_size(bytes, budget.request_bytes) {
            let looks = counter().looks(value);
            budget.left -= looks.map_or(shared_looks, |looks| looks.saturating_sub(own_looks));
            if looks.is_none() {
                return at_root(
                    "validating this data takes too many steps, or the schema's references nest \
                     too deeply: use less data, fewer levels, fewer events per request, or a \
                     simpler schema",
                );
            }
        }

        if self.validator.is_valid(value) {
            return Vec::new();
        }
        match counter().affordable(value) {
            ErrorDetail::None => {
                at_root("violates the schema; finding the exact location would take too many steps")
            }
            affordable => self.errors(value, report_all && affordable == ErrorDetail::All),
        }
    }

    /// Whether the size of a document alone shows that its check is within the budget.
    fn fits_budget_by_size(&self, bytes: usize, request_bytes: usize) -> bool {
        let is_light = self.work(1) <= SURE_WEIGHT_MAX;
        let counted_bytes = if is_light { bytes } else { request_bytes };
        self.work(counted_bytes) <= SURE_WORK_MAX
            && (!self.has_unique_items || bytes <= SURE_UNIQUE_BYTES_MAX)
    }

    /// Returns an upper bound for the work of checking `bytes` of data.
    fn work(&self, bytes: usize) -> usize {
        self.weight
            .map_or(usize::MAX, |weight| weight.saturating_mul(bytes))
    }

    fn errors(&self, value: &Value, report_all: bool) -> Vec<Problem> {
        let problem = |error: &jsonschema::ValidationError<'_>| {
            let pointer = error.instance_path().as_str();
            Problem::new(pointer, VIOLATION, self.detail(error))
        };
        if !report_all {
            return self
                .validator
                .validate(value)
                .err()
                .iter()
                .map(problem)
                .collect();
        }

        let mut problems = Vec::new();
        let mut bytes = 0;
        for error in self.validator.iter_errors(value).take(limit::PROBLEMS_MAX) {
            let problem = problem(&error);
            bytes += problem.pointer.len() + problem.detail.len();
            problems.push(problem);
            if bytes >= PROBLEMS_BYTES_MAX {
                break;
            }
        }
        problems
    }

    /// The text of an error. Few people can read a pattern, so the `description` that stands beside
    /// a pattern in the schema follows.
    fn detail(&self, error: &jsonschema::ValidationError<'_>) -> String {
        let mut detail = error.masked().to_string();
        if let ValidationErrorKind::Pattern { pattern } = pattern::cause(error).kind()
            && let Some(original) = self.originals.get(pattern)
        {
            detail = detail.replace(pattern.as_str(), original);
        }

        let location = error.schema_path().as_str().strip_suffix("/pattern");
        let keywords = location.and_then(|location| self.text.pointer(location));
        let description = keywords.and_then(|keywords| keywords.get("description")?.as_str());
        match description.filter(|text| text.len() <= DESCRIPTION_BYTES_MAX) {
            Some(description) => format!("{detail}: {description}"),
            None => detail,
        }
    }
}

/// Whether keywords can take long over a few bytes: references multiply, and patterns backtrack.
fn may_take_long(keywords: &Map<String, Value>) -> bool {
    let mut slow = ["$ref", "pattern", "patternProperties"].iter();
    let has_pattern = keywords
        .get("format")
        .is_some_and(|format| format == "regex");
    has_pattern || slow.any(|keyword| keywords.contains_key(*keyword))
}

/// Refuses a `$schema` that names an unknown draft. Under another draft, some of its rules would be
/// ignored.
fn unknown_draft(keywords: &Map<String, Value>, pointer: &str) -> Option<Problem> {
    let uri = keywords.get("$schema")?.as_str()?;
    let is_unknown = Draft::from_schema_uri(uri) == Draft::Unknown;
    is_unknown.then(|| {
        let detail = "must name draft 4, 6 or 7, 2019-09 or 2020-12 of JSON Schema";
        Problem::new(problem::child(pointer, "$schema"), INVALID, detail)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_stored_schema_over_the_limits_still_checks_data() {
        let patterns = (0..=limit::SCHEMA_PATTERNS_MAX)
            .map(|at| (at.to_string(), json!({ "pattern": format!("^{at}") })));
        let text = json!({"properties": patterns.collect::<Map<_, _>>()});
        assert!(Schema::compile(text.clone(), Origin::New).is_err());
        let schema = Schema::compile(text, Origin::Stored).expect("it was accepted before");
        let problems = |data| {
            schema
                .violations(&data, 16, true, &mut Budget::new(16))
                .len()
        };
        assert_eq!(problems(json!({"999": "9990"})), 0);
        assert_eq!(problems(json!({"999": "0"})), 1);
    }
}
