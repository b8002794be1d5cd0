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
const HERE_BYTES_MAX: usize = 32 * 1024;

/// The same limit for the product of data bytes and schema weight, which bounds the work of a
/// check.
const HERE_WORK_MAX: usize = 1 << 23;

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
        let (mut is_slow, mut has_unique_items, mut readers, mut pattern_uses) =
            (false, false, 0, 0);
        let mut look = |keywords: &Map<String, Value>, pointer: &str| {
            is_slow |= may_take_long(keywords);
            has_unique_items |= keywords.contains_key("uniqueItems");
            readers += READING_KEYWORDS
                .iter()
                .filter(|it| keywords.contains_key(**it))
                .count();
            let named = keywords.get("patternProperties").and_then(Value::as_object);
            pattern_uses +=
                usize::from(keywords.contains_key("pattern")) + named.map_or(0, Map::len);
            unknown_draft(keywords, pointer)
        };
        if let Some(problem) = find(&schema, "", false, &mut look) {
            return Err(problem);
        }
        let has_references = references::check(&schema).or_else(|_| {
            super::anchors::rewrite(&mut schema);
            references::check(&schema)
        })?;
        let Footprint {
            memory,
            mut patterns,
            excess,
        } = Footprint::of(&schema);
        if let Some(detail) = excess.as_ref().filter(|_| origin == Origin::New) {
            return Err(Problem::new("", INVALID, detail));
        }
        let validator = pattern::validator(&schema, BACKTRACKS_MAX).map_err(|error| {
            let why = pattern::explain(&error).unwrap_or_else(|| error.masked().to_string());
            let detail = format!("the schema cannot be used: {why}");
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
        let heaviest = patterns
            .values()
            .try_fold(0, |most, it| Some(it.weight()?.max(most)));
        let weight = heaviest
            .filter(|_| !has_references && excess.is_none())
            .map(|heaviest: usize| {
                let patterns = heaviest.saturating_mul(pattern_uses);
                patterns.saturating_add(schema.to_string().len() + 128 * readers)
            });
        Ok(Self {
            validator,
            memory: memory.min(limit::SCHEMA_MEMORY_BYTES_MAX) + keywords::memory(&schema),
            text: schema,
            originals,
            patterns,
            weight,
            has_unique_items,
            is_slow,
        })
    }

    /// Whether data of this size is checked fast enough for a thread that serves connections.
    pub(crate) fn is_quick(&self, bytes: usize) -> bool {
        let most = if self.has_unique_items {
            SURE_UNIQUE_BYTES_MAX
        } else {
            HERE_BYTES_MAX
        };
        !self.is_slow && bytes <= most && self.work(bytes) <= HERE_WORK_MAX
    }

    /// What is wrong with the data of an event; pointers are from `/data` on.
    pub(crate) fn data_problems(&self, event: &Event, budget: &mut Budget) -> Vec<Problem> {
        let Some(data) = event.json_data() else {
            let detail = "the topic has a schema, and the data is not JSON: publish JSON with the \
                          content type application/json";
            return vec![Problem::new("/data", VIOLATION, detail)];
        };
        let bytes = event.data.bytes().len();
        let all = bytes <= DATA_WITH_ALL_ERRORS_BYTES_MAX;
        problem::below("/data", self.violations(&data, bytes, all, budget))
    }

    /// What is wrong with `value`, which has so many bytes; pointers are into it. `all` asks for
    /// more than the first problem.
    pub(crate) fn violations(
        &self,
        value: &Value,
        bytes: usize,
        all: bool,
        budget: &mut Budget,
    ) -> Vec<Problem> {
        let whole = |detail: &str| vec![Problem::new("", VIOLATION, detail)];
        // The share of its own bytes is never taken from a document by the others of its request.
        let (own, shared) = (BYTE_LOOKS_MAX * bytes, budget.left.min(DOCUMENT_LOOKS_MAX));
        let counter = || Counter::new(&self.text, &self.patterns, own + shared);
        if !self.is_sure(bytes, budget.request_bytes) {
            let looks = counter().looks(value);
            budget.left -= looks.map_or(shared, |looks| looks.saturating_sub(own));
            if looks.is_none() {
                return whole(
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
                whole("violates the schema; finding the exact location would take too many steps")
            }
            affordable => self.errors(value, all && affordable == ErrorDetail::All),
        }
    }

    /// Whether the size of a document alone shows that its check is within the budget.
    fn is_sure(&self, bytes: usize, request_bytes: usize) -> bool {
        let is_light = self.work(1) <= SURE_WEIGHT_MAX;
        self.work(if is_light { bytes } else { request_bytes }) <= SURE_WORK_MAX
            && (!self.has_unique_items || bytes <= SURE_UNIQUE_BYTES_MAX)
    }

    /// The most that the schema can do with data of so many bytes.
    fn work(&self, bytes: usize) -> usize {
        self.weight
            .map_or(usize::MAX, |weight| weight.saturating_mul(bytes))
    }

    fn errors(&self, value: &Value, all: bool) -> Vec<Problem> {
        let problem = |error: &jsonschema::ValidationError<'_>| {
            let pointer = error.instance_path().as_str();
            Problem::new(pointer, VIOLATION, self.detail(error))
        };
        if !all {
            return self
                .validator
                .validate(value)
                .err()
                .iter()
                .map(problem)
                .collect();
        }
        let (mut problems, mut bytes) = (Vec::new(), 0);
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
        let place = error.schema_path().as_str().strip_suffix("/pattern");
        let keywords = place.and_then(|place| self.text.pointer(place));
        let description = keywords.and_then(|it| it.get("description")?.as_str());
        match description.filter(|it| it.len() <= DESCRIPTION_BYTES_MAX) {
            Some(description) => format!("{detail}: {description}"),
            None => detail,
        }
    }
}

/// Whether keywords can take long over a few bytes: references multiply, and patterns backtrack.
fn may_take_long(keywords: &Map<String, Value>) -> bool {
    let mut slow = ["$ref", "pattern", "patternProperties"].iter();
    let has_pattern = keywords.get("format").is_some_and(|it| it == "regex");
    has_pattern || slow.any(|it| keywords.contains_key(*it))
}

/// A `$schema` that names no draft that is known: rules that are read by another draft would be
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
