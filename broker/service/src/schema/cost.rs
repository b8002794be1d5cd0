//! The cost of checking data against a schema, counted before the check.
//!
//! A *look* is about the work of applying one subschema to one value. Through references, twice as
//! many subschemas can look at a value with each level, and some keywords read all of the value.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use serde_json::{Map, Value};

use super::keywords::{memory, target};
use super::pattern::Pattern;

/// The deepest nesting of subschemas during a check. A stack can hold twice as many.
const DEPTH_MAX: usize = 500;

/// How many property names or `enum` values count as one look.
const NAMES: usize = 16;

/// How many bytes count as one look when they are copied or compared.
const LOOK_BYTES: usize = 256;

/// Most memory of the errors that the validator collects for one document, in bytes.
const ERRORS_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Memory of one error without its location and its copies, in bytes.
const ERROR_BYTES: usize = 256;

/// Which errors of invalid data fit into memory. The validator collects all before it yields any.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ErrorDetail {
    All,
    First,
    None,
}

/// Counts the looks of a schema at data. Subschemas that the validator would skip after an error
/// count too.
pub(super) struct Counter<'s> {
    schema: &'s Value,
    patterns: &'s BTreeMap<String, Pattern>,
    left: usize,
    /// The memory of all possible errors, if that is counted.
    errors: Option<Errors>,
    /// The looks of `uniqueItems`, by the address of the array.
    unique: BTreeMap<*const Value, usize>,
}

#[derive(Default)]
struct Errors {
    /// Bytes of the errors outside of `anyOf` and `oneOf`.
    plain: usize,
    /// Bytes of those inside. Even the first error can contain them all.
    nested: usize,
}

/// The position of a look.
#[derive(Clone, Copy, Default)]
struct Position {
    depth: usize,
    /// The length of the JSON Pointer of the value, which each error copies.
    pointer_bytes: usize,
    /// Whether the look is inside `anyOf` or `oneOf`, where each error copies its value too.
    is_nested: bool,
}

impl Position {
    fn child(self, name: &str) -> Self {
        let pointer_bytes = self.pointer_bytes + 1 + name.len();
        Self {
            pointer_bytes,
            ..self
        }
    }
}

impl<'s> Counter<'s> {
    /// Creates a counter that gives up after `looks_max` looks.
    pub(super) fn new(
        schema: &'s Value,
        patterns: &'s BTreeMap<String, Pattern>,
        looks_max: usize,
    ) -> Self {
        Self {
            schema,
            patterns,
            left: looks_max,
            errors: None,
            unique: BTreeMap::new(),
        }
    }

    /// The looks at `data`; `None` if there are too many, or they are nested too deeply.
    pub(super) fn looks(mut self, data: &Value) -> Option<usize> {
        let looks_max = self.left;
        self.look(self.schema, data, Position::default())?;
        Some(looks_max - self.left)
    }

    /// Which errors can be collected for `data`.
    pub(super) fn affordable(mut self, data: &Value) -> ErrorDetail {
        self.errors = Some(Errors::default());
        let counted = self.look(self.schema, data, Position::default());
        match counted.and(self.errors) {
            Some(Errors { plain, nested }) if plain + nested <= ERRORS_BYTES_MAX => {
                ErrorDetail::All
            }
            Some(_) => ErrorDetail::First,
            None => ErrorDetail::None,
        }
    }

    /// Counts the application of a subschema to `data`. Like the other counting methods, returns
    /// `None` when a limit is exceeded.
    fn look(&mut self, schema: &'s Value, data: &Value, mut position: Position) -> Option<()> {
        position.depth += 1;
        if position.depth > DEPTH_MAX {
            return None;
        }

        self.spend(1 + len(schema) / NAMES)?;
        let Value::Object(keywords) = schema else {
            return self.error(data, position, || 0);
        };

        // The `unevaluated…` keywords repeat the work of their neighbours.
        let mut unevaluated = ["unevaluatedItems", "unevaluatedProperties"].iter();
        let looks_twice = unevaluated.any(|keyword| keywords.contains_key(*keyword));
        let passes = if looks_twice { 2 } else { 1 };
        for _ in 0..passes {
            for (keyword, operand) in keywords {
                self.assertion(keyword, operand, data)?;
                self.applicator(keyword, operand, data, position)?;
                if self.errors.is_some() {
                    self.errors_of(keyword, operand, data, position)?;
                }
            }
        }
        Some(())
    }

    /// Counts a keyword whose own work grows with the data or with its operand.
    fn assertion(&mut self, keyword: &str, operand: &Value, data: &Value) -> Option<()> {
        let looks = match (keyword, data) {
            ("pattern", Value::String(text)) => self.matching(operand.as_str().unwrap_or(""), text),
            ("minLength" | "maxLength", Value::String(text)) => text.len() / LOOK_BYTES,
            ("format" | "contentEncoding" | "contentMediaType", Value::String(text)) => {
                text.len() / 4
            }
            ("const" | "enum", Value::Array(_) | Value::Object(_)) => memory(operand) / LOOK_BYTES,
            ("const", Value::String(text)) => text.len() / LOOK_BYTES,
            ("enum", Value::String(text)) => {
                len(operand) / NAMES + len(operand) * (text.len() / LOOK_BYTES)
            }
            ("enum", _) => len(operand) / NAMES,
            ("uniqueItems", Value::Array(items)) if *operand == true => self.unique(items)?,
            // The remainder is exact, so its digits grow with the exponents.
            ("multipleOf", Value::Number(_)) => exponent(operand) + exponent(data),
            ("required" | "dependentRequired" | "dependencies", Value::Object(_)) => {
                memory(operand) / (LOOK_BYTES / 2)
            }
            _ => return Some(()),
        };
        self.spend(looks)
    }

    /// Counts the subschemas that a keyword applies.
    fn applicator(
        &mut self,
        keyword: &str,
        operand: &'s Value,
        data: &Value,
        position: Position,
    ) -> Option<()> {
        match (keyword, data) {
            ("$ref", _) => {
                let reference = operand.as_str()?;
                self.spend(reference.len() / 64)?;
                self.look(target(self.schema, reference)?, data, position)
            }
            ("anyOf" | "oneOf", _) => {
                let nested = Position {
                    is_nested: true,
                    ..position
                };
                self.each(operand, data, nested)
            }
            ("allOf" | "if" | "then" | "else" | "not", _) => self.each(operand, data, position),
            ("dependentSchemas" | "dependencies", Value::Object(_)) => {
                members(operand).try_for_each(|(_, subschema)| self.each(subschema, data, position))
            }
            (
                "properties"
                | "patternProperties"
                | "additionalProperties"
                | "propertyNames"
                | "unevaluatedProperties",
                Value::Object(object),
            ) => self.object(keyword, operand, object, position),
            (
                "items" | "prefixItems" | "additionalItems" | "unevaluatedItems" | "contains",
                Value::Array(items),
            ) => {
                let position = position.child("index");
                match operand {
                    // A list has one subschema for each index.
                    Value::Array(subschemas) => {
                        let mut pairs = subschemas.iter().zip(items);
                        pairs.try_for_each(|(subschema, item)| self.look(subschema, item, position))
                    }
                    subschema => items
                        .iter()
                        .try_for_each(|item| self.look(subschema, item, position)),
                }
            }
            _ => Some(()),
        }
    }

    /// Counts a keyword that applies subschemas to the members of an object.
    fn object(
        &mut self,
        keyword: &str,
        operand: &'s Value,
        object: &Map<String, Value>,
        position: Position,
    ) -> Option<()> {
        self.spend(len(operand) / NAMES + object.len() / 4)?;
        for (name, value) in object {
            self.spend(name.len() / LOOK_BYTES)?;
            let position = position.child(name);
            match keyword {
                "properties" => {
                    if let Some(subschema) = operand.get(name) {
                        self.look(subschema, value, position)?;
                    }
                }
                "patternProperties" => {
                    for (source, subschema) in members(operand) {
                        self.spend(self.matching(source, name))?;
                        self.look(subschema, value, position)?;
                    }
                }
                "propertyNames" => self.look(operand, &Value::from(name.as_str()), position)?,
                // `false` gives one error for all members, which `errors_of` counts.
                _ if operand.is_boolean() => self.spend(1)?,
                _ => self.look(operand, value, position)?,
            }
        }
        Some(())
    }

    /// Counts one subschema, or a list of them.
    fn each(&mut self, operand: &'s Value, data: &Value, position: Position) -> Option<()> {
        match operand {
            Value::Array(subschemas) => subschemas
                .iter()
                .try_for_each(|subschema| self.look(subschema, data, position)),
            subschema => self.look(subschema, data, position),
        }
    }

    /// Returns the looks of matching the pattern `source` against `text`.
    fn matching(&self, source: &str, text: &str) -> usize {
        // The estimate of a stored schema over the limits can lack patterns.
        let pattern = self.patterns.get(source);
        source.len() / LOOK_BYTES + pattern.map_or(text.len(), |pattern| pattern.looks(text))
    }

    /// The looks of `uniqueItems`. The validator hashes the items, and compares those with equal
    /// hashes. Its hash ignores brackets and rounds integers, so data can force many comparisons.
    fn unique(&mut self, items: &[Value]) -> Option<usize> {
        if let Some(looks) = self.unique.get(&items.as_ptr()) {
            return Some(*looks);
        }

        let mut looks = 0;
        let mut buckets = BTreeMap::<u64, Vec<&Value>>::new();
        for item in items {
            let size = 1 + memory(item) / 64;
            let mut hasher = DefaultHasher::new();
            hash_leaves(item, &mut hasher);
            let bucket = buckets.entry(hasher.finish()).or_default();
            looks += size * (1 + bucket.len());
            if looks > self.left {
                return None;
            }
            if bucket.contains(&item) {
                break;
            }
            bucket.push(item);
        }

        if !items.is_empty() {
            self.unique.insert(items.as_ptr(), looks);
        }
        Some(looks)
    }

    /// Counts the errors that a keyword could give.
    fn errors_of(
        &mut self,
        keyword: &str,
        operand: &Value,
        data: &Value,
        position: Position,
    ) -> Option<()> {
        match (keyword, data) {
            ("required" | "dependentRequired" | "dependencies", Value::Object(object)) => {
                let lists = members(operand).map(|(_, names)| names).chain([operand]);
                let names = lists.filter_map(Value::as_array).flatten();
                let mut missing = names
                    .filter_map(Value::as_str)
                    .filter(|name| !object.contains_key(*name));
                missing.try_for_each(|name| self.error(data, position, || name.len()))
            }
            ("type", _) if *operand == type_of(data) => Some(()),
            ("const" | "not" | "pattern", _) => self.error(data, position, || memory(operand)),
            ("additionalProperties" | "unevaluatedProperties", Value::Object(object)) => self
                .error(data, position, || {
                    object.keys().map(|name| 32 + name.len()).sum()
                }),
            ("unevaluatedItems", Value::Array(_)) => self.error(data, position, || memory(data)),
            ("minProperties" | "maxProperties", Value::Object(_))
            | (
                "minItems" | "maxItems" | "uniqueItems" | "contains" | "additionalItems",
                Value::Array(_),
            )
            | (
                "minLength" | "maxLength" | "format" | "contentEncoding" | "contentMediaType",
                Value::String(_),
            )
            | (
                "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf",
                Value::Number(_),
            )
            | ("type" | "enum" | "anyOf" | "oneOf", _) => self.error(data, position, || 0),
            _ => Some(()),
        }
    }

    /// Counts the memory of one error, if errors are counted. `extra_bytes` sizes what it copies.
    fn error(
        &mut self,
        data: &Value,
        position: Position,
        extra_bytes: impl FnOnce() -> usize,
    ) -> Option<()> {
        let Some(errors) = &mut self.errors else {
            return Some(());
        };

        let bytes = ERROR_BYTES + position.pointer_bytes + 16 * position.depth;
        if position.is_nested {
            errors.nested += bytes + extra_bytes() + memory(data);
        } else if errors.plain <= ERRORS_BYTES_MAX {
            errors.plain += bytes + extra_bytes();
        }
        (errors.nested <= ERRORS_BYTES_MAX).then_some(())
    }

    fn spend(&mut self, looks: usize) -> Option<()> {
        self.left = self.left.checked_sub(looks)?;
        Some(())
    }
}

fn hash_leaves(value: &Value, hasher: &mut DefaultHasher) {
    match value {
        Value::Null => 0_u8.hash(hasher),
        Value::Bool(value) => value.hash(hasher),
        // Adding zero turns -0 into 0.
        Value::Number(number) => number
            .as_f64()
            .map(|real| (real + 0.0).to_bits())
            .hash(hasher),
        Value::String(text) => text.hash(hasher),
        Value::Array(items) => items.iter().for_each(|item| hash_leaves(item, hasher)),
        Value::Object(members) => {
            for (name, member) in members {
                name.hash(hasher);
                hash_leaves(member, hasher);
            }
        }
    }
}

/// The magnitude of a number's decimal exponent; 0 for an integer of 64 bits.
fn exponent(number: &Value) -> usize {
    let real = number
        .as_f64()
        .filter(|real| number.is_f64() && *real != 0.0);
    real.map_or(0, |real| 1 + real.abs().log10().abs() as usize)
}

/// The narrowest `type` that a value has.
fn type_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

/// How many items or members there are.
fn len(value: &Value) -> usize {
    match value {
        Value::Array(items) => items.len(),
        Value::Object(members) => members.len(),
        _ => 0,
    }
}

fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}
