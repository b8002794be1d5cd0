//! The memory of a compiled schema, estimated before it is compiled.
//!
//! The validator keeps the full location of each keyword, compiles a subschema once for each
//! spelling of a reference to it, and compiles more copies for `unevaluatedProperties` and
//! `unevaluatedItems`. So its size can be far above that of the schema's text.

use std::collections::{BTreeMap, BTreeSet};

use millrace_model::limit;
use serde_json::{Map, Value};

use super::keywords::{DATA_KEYWORDS, MAPS, target};
use super::pattern::Pattern;

/// Memory of one compiled keyword or subschema without its location, in bytes.
const NODE_BYTES: usize = 128;

/// The deepest nesting that the estimate follows, references included.
const DEPTH_MAX: usize = 500;

/// Keywords whose subschemas apply to the same value as their parent.
const IN_PLACE: [&str; 6] = ["allOf", "anyOf", "oneOf", "if", "then", "else"];

/// The estimate for one schema.
#[derive(Debug, Default)]
pub(super) struct Footprint {
    /// Memory of the validator, in bytes.
    pub(super) memory: usize,
    /// The distinct patterns, by their source.
    pub(super) patterns: BTreeMap<String, Pattern>,
    /// The first limit for new schemas that this one exceeds. The other fields are incomplete then.
    pub(super) excess: Option<String>,
}

impl Footprint {
    /// Estimates a schema whose references were checked. The work is bounded by the limits.
    pub(super) fn of(schema: &Value) -> Self {
        let mut walk = Walk {
            root: schema,
            footprint: Self::default(),
            references: BTreeSet::new(),
            pending: Vec::new(),
            expanding: Vec::new(),
        };
        let excess = walk.count_all().err();
        Self {
            excess,
            ..walk.footprint
        }
    }
}

/// Where a subschema stands.
#[derive(Clone, Copy)]
struct Location {
    /// The length of its URI, in bytes.
    bytes: usize,
    depth: usize,
}

impl Location {
    fn child(self, name: &str) -> Self {
        Self {
            bytes: self.bytes + 1 + name.len(),
            depth: self.depth + 1,
        }
    }
}

struct Walk<'s> {
    root: &'s Value,
    footprint: Footprint,
    references: BTreeSet<&'s str>,
    /// References whose targets are still to be counted.
    pending: Vec<&'s str>,
    /// The references that [`Walk::expand`] is inside of.
    expanding: Vec<&'s str>,
}

impl<'s> Walk<'s> {
    /// Counts the root, and then the target of each distinct reference.
    fn count_all(&mut self) -> Result<(), String> {
        let root = Location { bytes: 0, depth: 0 };
        self.subschema(self.root, root)?;

        let id = ["$id", "id"]
            .iter()
            .find_map(|keyword| self.root[keyword].as_str());
        let base = root.child(id.unwrap_or_default());
        while let Some(reference) = self.pending.pop() {
            if let Some(target) = target(self.root, reference) {
                self.subschema(target, base.child(reference))?;
            }
        }
        Ok(())
    }

    /// Counts a subschema, or a list of them.
    fn subschema(&mut self, schema: &'s Value, mut location: Location) -> Result<(), String> {
        self.node(location)?;
        let keywords = match schema {
            Value::Object(keywords) => keywords,
            Value::Array(items) => {
                return items
                    .iter()
                    .try_for_each(|item| self.subschema(item, location.child("0")));
            }
            Value::String(text) => return self.add(text.len()),
            _ => return Ok(()),
        };

        let ids = ["$id", "id"]
            .iter()
            .filter_map(|keyword| keywords.get(*keyword)?.as_str());
        location.bytes += ids.map(str::len).sum::<usize>();

        for (keyword, value) in keywords {
            self.keyword(keyword, value, location.child(keyword))?;
        }
        for keyword in ["unevaluatedItems", "unevaluatedProperties"] {
            if keywords.contains_key(keyword) {
                self.expand(keywords, location)?;
            }
        }
        Ok(())
    }

    fn keyword(
        &mut self,
        keyword: &str,
        value: &'s Value,
        location: Location,
    ) -> Result<(), String> {
        match (keyword, value) {
            // Definitions are compiled only through references.
            ("$defs" | "definitions", _) => Ok(()),
            ("$ref", Value::String(reference)) => {
                if self.references.insert(reference) {
                    self.pending.push(reference);
                }
                self.node(location.child(reference))
            }
            ("pattern", Value::String(source)) => {
                self.pattern(source)?;
                self.node(location.child(source))
            }
            (_, Value::Object(members)) if MAPS.contains(&keyword) => {
                members.iter().try_for_each(|(name, member)| {
                    if keyword == "patternProperties" {
                        self.pattern(name)?;
                    }
                    self.subschema(member, location.child(name))
                })
            }
            _ if DATA_KEYWORDS.contains(&keyword) => {
                self.node(location)?;
                self.add(super::keywords::memory(value))
            }
            _ => self.subschema(value, location),
        }
    }

    /// Counts the copies that the validator compiles to learn which members or items the
    /// neighbours of an `unevaluated…` keyword cover.
    fn expand(
        &mut self,
        keywords: &'s Map<String, Value>,
        location: Location,
    ) -> Result<(), String> {
        self.node(location)?;
        for (keyword, value) in keywords {
            let keyword = keyword.as_str();
            let location = location.child(keyword);

            // Count what the keyword itself adds, or else find its subschemas for the same value.
            let branches: Vec<&Value> = match (keyword, value) {
                ("$ref", Value::String(reference)) => {
                    self.expand_reference(reference, location)?;
                    continue;
                }
                ("properties", Value::Object(members)) => {
                    self.add(members.keys().map(|name| 64 + name.len()).sum())?;
                    continue;
                }
                ("dependentSchemas", Value::Object(members)) => members.values().collect(),
                (_, Value::Array(items)) if IN_PLACE.contains(&keyword) => items.iter().collect(),
                _ if IN_PLACE.contains(&keyword) => vec![value],
                (
                    "additionalProperties"
                    | "contains"
                    | "patternProperties"
                    | "unevaluatedItems"
                    | "unevaluatedProperties",
                    _,
                ) => {
                    self.keyword(keyword, value, location)?;
                    continue;
                }
                _ => {
                    self.add(1)?;
                    continue;
                }
            };

            for branch in branches {
                self.subschema(branch, location)?;
                if let Value::Object(keywords) = branch {
                    self.expand(keywords, location)?;
                }
            }
        }
        Ok(())
    }

    fn expand_reference(&mut self, reference: &'s str, location: Location) -> Result<(), String> {
        self.add(reference.len())?;
        let keywords = target(self.root, reference).and_then(Value::as_object);
        let Some(keywords) = keywords else {
            return Ok(());
        };
        // A cycle is not followed again.
        if self.expanding.contains(&reference) {
            return Ok(());
        }

        self.expanding.push(reference);
        self.expand(keywords, location)?;
        self.expanding.pop();
        Ok(())
    }

    fn pattern(&mut self, source: &str) -> Result<(), String> {
        let max = limit::SCHEMA_PATTERN_BYTES_MAX;
        let bytes = source.len();
        if bytes > max {
            return Err(format!(
                "a pattern must have at most {max} bytes, got {bytes}"
            ));
        }
        if self.footprint.patterns.contains_key(source) {
            return Ok(());
        }

        let max = limit::SCHEMA_PATTERNS_MAX;
        if self.footprint.patterns.len() == max {
            return Err(format!(
                "a schema must have at most {max} distinct patterns"
            ));
        }

        // The pattern is parsed again for each control escape.
        self.add(source.matches("\\c").count() * bytes * 16)?;
        let pattern = Pattern::estimate(source);
        self.add(pattern.memory)?;
        self.footprint.patterns.insert(source.to_owned(), pattern);
        Ok(())
    }

    fn node(&mut self, location: Location) -> Result<(), String> {
        if location.depth > DEPTH_MAX {
            return Err(format!(
                "references beside `unevaluatedProperties` or `unevaluatedItems` must nest at \
                 max {DEPTH_MAX} levels deep"
            ));
        }
        self.add(NODE_BYTES + 2 * location.bytes)
    }

    fn add(&mut self, bytes: usize) -> Result<(), String> {
        let max = limit::SCHEMA_MEMORY_BYTES_MAX;
        self.footprint.memory = self.footprint.memory.saturating_add(bytes);
        if self.footprint.memory > max {
            return Err(format!(
                "the compiled schema would take more than {max} bytes: use shorter names, fewer \
                 subschemas, or patterns with smaller repetition counts"
            ));
        }
        Ok(())
    }
}
