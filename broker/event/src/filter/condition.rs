//! One condition of a `match` filter: a value, or an operator with its operand.

use std::borrow::Cow;
use std::net::IpAddr;

use serde_json::{Map, Value};

use crate::filter::budget::Cost;
use crate::filter::number::Number;
use crate::filter::wildcard::Wildcard;
use crate::filter::{fold, invalid, report};
use crate::problem::{self, Problem};

/// The operators; `$or` allows none of them as the name of a property, as in SNS.
pub(super) const OPERATORS: [&str; 8] = [
    "anything-but",
    "cidr",
    "equals-ignore-case",
    "exists",
    "numeric",
    "prefix",
    "suffix",
    "wildcard",
];

/// A condition on one property.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Condition {
    /// The property has a value other than null and the empty string.
    Present,
    /// The property is missing, null or the empty string.
    Absent,
    /// A value matches.
    Is(Matcher),
    /// A value that is not null matches none of these.
    AnythingBut(Box<[Matcher]>),
}

/// A test of one value.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Matcher {
    Null,
    Boolean(bool),
    Number(Number<'static>),
    Text(Box<str>),
    Prefix(Box<str>),
    Suffix(Box<str>),
    /// The operand is case-folded, here and in the next two variants.
    IgnoreCase(Box<str>),
    PrefixIgnoreCase(Box<str>),
    SuffixIgnoreCase(Box<str>),
    Wildcard(Wildcard),
    /// A number for which all these comparisons hold.
    Numeric(Box<[(Comparison, Number<'static>)]>),
    /// A network: its address and its prefix length, in bits.
    Network(IpAddr, u32),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Comparison {
    Equal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// A scalar value of an event, which conditions are tested against.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Leaf<'a> {
    Null,
    Boolean(bool),
    Number(Number<'a>),
    Text(Cow<'a, str>),
    /// The value of an attribute. In HTTP headers every attribute is a string, so it is parsed for
    /// a comparison with a number or a boolean.
    Attribute(&'a str),
}

impl<'a> Leaf<'a> {
    /// Parses an unquoted JSON token: a number, `true`, `false` or `null`.
    pub(super) fn from_json(word: &'a str) -> Option<Self> {
        match word {
            "null" => Some(Self::Null),
            "true" => Some(Self::Boolean(true)),
            "false" => Some(Self::Boolean(false)),
            number => Number::read(number).map(Self::Number),
        }
    }

    /// Whether `exists` counts the value as present.
    pub(super) fn is_present(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Text(text) => !text.is_empty(),
            Self::Attribute(text) => !text.is_empty(),
            Self::Boolean(_) | Self::Number(_) => true,
        }
    }

    pub(super) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            Self::Attribute(text) => Some(text),
            _ => None,
        }
    }

    pub(super) fn number(&self) -> Option<Cow<'_, Number<'a>>> {
        match self {
            Self::Number(number) => Some(Cow::Borrowed(number)),
            Self::Attribute(text) => Number::read(text).map(Cow::Owned),
            _ => None,
        }
    }

    pub(super) fn boolean(&self) -> Option<bool> {
        match self {
            Self::Boolean(value) => Some(*value),
            Self::Attribute(text) => text.parse().ok(),
            _ => None,
        }
    }
}

impl Condition {
    /// Whether a value satisfies the condition. No value satisfies `Absent`: the caller checks for
    /// absence.
    pub(super) fn matches(&self, leaf: &Leaf<'_>) -> bool {
        match self {
            Self::Present => leaf.is_present(),
            Self::Absent => false,
            Self::Is(matcher) => matcher.matches(leaf),
            Self::AnythingBut(matchers) => {
                !matches!(leaf, Leaf::Null) && !matchers.iter().any(|matcher| matcher.matches(leaf))
            }
        }
    }

    /// How many values are compared.
    pub(super) fn weight(&self) -> usize {
        match self {
            Self::AnythingBut(matchers) => matchers.len(),
            _ => 1,
        }
    }

    /// The cost of [`Condition::matches`].
    pub(super) fn cost(&self) -> Cost {
        match self {
            Self::Present | Self::Absent => Cost { steps: 1, scans: 0 },
            Self::Is(matcher) => matcher.cost(),
            Self::AnythingBut(matchers) => matchers.iter().map(Matcher::cost).sum(),
        }
    }

    /// Parses a condition, and reports its problems.
    pub(super) fn parse(value: &Value, pointer: &str, problems: &mut Vec<Problem>) -> Option<Self> {
        let parsed = match value {
            Value::Object(operation) => parse_operation(operation, pointer),
            value => exact(value, pointer).map(Self::Is),
        };
        parsed.map_err(|problem| report(problems, problem)).ok()
    }
}

impl Matcher {
    fn cost(&self) -> Cost {
        let (steps, scans) = match self {
            Self::Null | Self::Boolean(_) => (1, 0),
            // The text of an attribute is parsed for each comparison.
            Self::Number(_) | Self::Numeric(_) | Self::Network(..) => (2, 1),
            Self::Text(own) | Self::Prefix(own) | Self::Suffix(own) => (1 + own.len() / 64, 0),
            Self::IgnoreCase(own) | Self::PrefixIgnoreCase(own) | Self::SuffixIgnoreCase(own) => {
                (4 + own.len(), 0)
            }
            Self::Wildcard(wildcard) => return wildcard.cost(),
        };
        Cost { steps, scans }
    }

    fn matches(&self, leaf: &Leaf<'_>) -> bool {
        match self {
            Self::Null => matches!(leaf, Leaf::Null),
            Self::Boolean(value) => leaf.boolean() == Some(*value),
            Self::Number(own) => leaf.number().is_some_and(|number| *number == *own),
            Self::Numeric(comparisons) => leaf.number().is_some_and(|number| {
                let mut comparisons = comparisons.iter();
                comparisons.all(|(comparison, operand)| comparison.holds(&number, operand))
            }),
            text => leaf.text().is_some_and(|value| text.matches_text(value)),
        }
    }

    fn matches_text(&self, text: &str) -> bool {
        match self {
            Self::Null | Self::Boolean(_) | Self::Number(_) | Self::Numeric(_) => false,
            Self::Text(own) => *text == **own,
            Self::Prefix(prefix) => text.starts_with(&**prefix),
            Self::Suffix(suffix) => text.ends_with(&**suffix),
            Self::IgnoreCase(folded) => fold::equals(text, folded),
            Self::PrefixIgnoreCase(folded) => fold::begins(text, folded),
            Self::SuffixIgnoreCase(folded) => fold::ends(text, folded),
            Self::Wildcard(wildcard) => wildcard.matches(text),
            Self::Network(network, bits) => {
                let address = text.parse();
                address.is_ok_and(|address| is_within(address, *network, *bits))
            }
        }
    }
}

impl Comparison {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "=" => Some(Self::Equal),
            "<" => Some(Self::Less),
            "<=" => Some(Self::LessOrEqual),
            ">" => Some(Self::Greater),
            ">=" => Some(Self::GreaterOrEqual),
            _ => None,
        }
    }

    fn holds(self, value: &Number<'_>, operand: &Number<'_>) -> bool {
        match self {
            Self::Equal => value == operand,
            Self::Less => value < operand,
            Self::LessOrEqual => value <= operand,
            Self::Greater => value > operand,
            Self::GreaterOrEqual => value >= operand,
        }
    }
}

/// Whether the first `bits` bits of the addresses are the same; never across families.
fn is_within(address: IpAddr, network: IpAddr, bits: u32) -> bool {
    match (address, network) {
        (IpAddr::V4(one), IpAddr::V4(two)) => {
            (one.to_bits() ^ two.to_bits()).leading_zeros() >= bits
        }
        (IpAddr::V6(one), IpAddr::V6(two)) => {
            (one.to_bits() ^ two.to_bits()).leading_zeros() >= bits
        }
        _ => false,
    }
}

fn parse_operation(operation: &Map<String, Value>, pointer: &str) -> Result<Condition, Problem> {
    let mut members = operation.iter();
    let (Some((operator, operand)), None) = (members.next(), members.next()) else {
        return Err(invalid(pointer, "must have exactly one operator"));
    };
    let pointer = problem::child(pointer, operator);
    match (operator.as_str(), operand) {
        ("exists", Value::Bool(true)) => Ok(Condition::Present),
        ("exists", Value::Bool(false)) => Ok(Condition::Absent),
        ("exists", _) => Err(invalid(pointer, "must be true or false")),
        ("anything-but", operand) => parse_anything_but(operand, &pointer),
        ("numeric", operand) => parse_numeric(operand, &pointer).map(Condition::Is),
        ("cidr", operand) => parse_network(operand, &pointer).map(Condition::Is),
        _ => parse_text_operation(operator, operand, &pointer).map(Condition::Is),
    }
}

fn parse_text_operation(
    operator: &str,
    operand: &Value,
    pointer: &str,
) -> Result<Matcher, Problem> {
    let is_known = ["prefix", "suffix", "equals-ignore-case", "wildcard"].contains(&operator);
    if !is_known {
        let operators = OPERATORS.join(", ");
        let detail = format!("unknown operator; expected one of {operators}");
        return Err(invalid(pointer, detail));
    }

    match (operator, operand) {
        ("wildcard", Value::String(pattern)) => Wildcard::parse(pattern)
            .map(Matcher::Wildcard)
            .map_err(|detail| invalid(pointer, detail)),
        ("prefix", Value::String(text)) => Ok(Matcher::Prefix(text.as_str().into())),
        ("suffix", Value::String(text)) => Ok(Matcher::Suffix(text.as_str().into())),
        ("prefix", Value::Object(inner)) => {
            parse_ignore_case(inner, pointer).map(Matcher::PrefixIgnoreCase)
        }
        ("suffix", Value::Object(inner)) => {
            parse_ignore_case(inner, pointer).map(Matcher::SuffixIgnoreCase)
        }
        ("equals-ignore-case", Value::String(text)) => Ok(Matcher::IgnoreCase(folded(text))),
        ("prefix" | "suffix", _) => {
            let detail = "must be a string, or {\"equals-ignore-case\": string}";
            Err(invalid(pointer, detail))
        }
        _ => Err(invalid(pointer, "must be a string")),
    }
}

/// The operand of `equals-ignore-case`, folded, as `prefix` and `suffix` may have it.
fn parse_ignore_case(inner: &Map<String, Value>, pointer: &str) -> Result<Box<str>, Problem> {
    match (inner.len(), inner.get("equals-ignore-case")) {
        (1, Some(Value::String(text))) => Ok(folded(text)),
        _ => {
            let detail = "must be a string, or {\"equals-ignore-case\": string}";
            Err(invalid(pointer, detail))
        }
    }
}

fn folded(text: &str) -> Box<str> {
    fold::fold(text).collect::<String>().into()
}

/// A value, a list of values, or one of the operators on text with one operand or a list of them.
fn parse_anything_but(operand: &Value, pointer: &str) -> Result<Condition, Problem> {
    let matchers = match operand {
        Value::Object(operation) => parse_inner_operation(operation, pointer)?,
        operand => parse_each(operand, pointer, exact)?,
    };
    Ok(Condition::AnythingBut(matchers))
}

fn parse_inner_operation(
    operation: &Map<String, Value>,
    pointer: &str,
) -> Result<Box<[Matcher]>, Problem> {
    let mut members = operation.iter();
    let (Some((operator, operand)), None) = (members.next(), members.next()) else {
        return Err(invalid(pointer, "must have exactly one operator"));
    };
    if ["anything-but", "cidr", "exists", "numeric"].contains(&operator.as_str()) {
        let detail = "must be a value, a list of values, or prefix, suffix, equals-ignore-case \
             or wildcard with one string or a list of strings";
        return Err(invalid(pointer, detail));
    }
    let pointer = problem::child(pointer, operator);
    parse_each(operand, &pointer, |operand, pointer| {
        parse_text_operation(operator, operand, pointer)
    })
}

/// Reads one operand, or each of a list of them.
fn parse_each(
    operand: &Value,
    pointer: &str,
    parse: impl Fn(&Value, &str) -> Result<Matcher, Problem>,
) -> Result<Box<[Matcher]>, Problem> {
    match operand {
        Value::Array(items) if items.is_empty() => {
            Err(invalid(pointer, "must have at least one value"))
        }
        Value::Array(items) => {
            let items = items.iter().enumerate();
            items
                .map(|(index, item)| parse(item, &problem::child(pointer, &index.to_string())))
                .collect()
        }
        one => Ok([parse(one, pointer)?].into()),
    }
}

fn exact(value: &Value, pointer: &str) -> Result<Matcher, Problem> {
    match value {
        Value::Null => Ok(Matcher::Null),
        Value::Bool(value) => Ok(Matcher::Boolean(*value)),
        Value::String(text) => Ok(Matcher::Text(text.as_str().into())),
        Value::Number(number) => read_number(number)
            .map(Matcher::Number)
            .ok_or_else(|| invalid(pointer, "must be a JSON number")),
        Value::Array(_) | Value::Object(_) => Err(invalid(
            pointer,
            "must be a string, a number, true, false or null",
        )),
    }
}

/// `["=", 5]`, `["<", 5]`, or a range with its lower bound first: `[">", 0, "<=", 5]`.
fn parse_numeric(operand: &Value, pointer: &str) -> Result<Matcher, Problem> {
    const GRAMMAR: &str = "must be [\"=\", number], one of <, <=, > and >= with its number, \
                           or a range as in [\">\", 0, \"<=\", 5]";

    let items = operand.as_array().map(Vec::as_slice).unwrap_or_default();
    let comparisons = match items {
        [operator, number] => parse_comparison(operator, number).map(|comparison| vec![comparison]),
        [from, low, to, high] => parse_comparison(from, low)
            .zip(parse_comparison(to, high))
            .filter(|(low, high)| is_range(low.0, high.0))
            .map(|(low, high)| vec![low, high]),
        _ => None,
    };
    let comparisons = comparisons.ok_or_else(|| invalid(pointer, GRAMMAR))?;

    if let [(_, low), (_, high)] = &comparisons[..]
        && low >= high
    {
        return Err(invalid(
            pointer,
            "the lower bound must be less than the upper bound",
        ));
    }
    Ok(Matcher::Numeric(comparisons.into()))
}

fn is_range(from: Comparison, to: Comparison) -> bool {
    use Comparison::{Greater, GreaterOrEqual, Less, LessOrEqual};
    matches!(from, Greater | GreaterOrEqual) && matches!(to, Less | LessOrEqual)
}

fn parse_comparison(operator: &Value, number: &Value) -> Option<(Comparison, Number<'static>)> {
    let Value::Number(number) = number else {
        return None;
    };
    Comparison::parse(operator.as_str()?).zip(read_number(number))
}

fn read_number(number: &serde_json::Number) -> Option<Number<'static>> {
    Number::read(&number.to_string()).map(Number::into_owned)
}

/// Parses a network in CIDR notation. The host bits of the address are ignored.
fn parse_network(operand: &Value, pointer: &str) -> Result<Matcher, Problem> {
    let network = operand.as_str().and_then(read_network);
    let (address, bits) = network.ok_or_else(|| {
        invalid(
            pointer,
            "must be a network such as \"10.0.0.0/8\" or \"2001:db8::/32\"",
        )
    })?;
    Ok(Matcher::Network(address, bits))
}

fn read_network(text: &str) -> Option<(IpAddr, u32)> {
    let (address, bits) = text.split_once('/')?;
    let address: IpAddr = address.parse().ok()?;
    if !bits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let bits_max = if address.is_ipv4() { 32 } else { 128 };
    let bits = bits.parse().ok().filter(|bits| *bits <= bits_max)?;
    Some((address, bits))
}
