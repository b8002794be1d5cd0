//! Functions on dates. All times are in UTC.

use chrono::format::{self, Parsed, StrftimeItems};
use chrono::{DateTime, Datelike, NaiveDate, NaiveTime, Timelike, Utc};

use super::native::{Function, nullary, unary};
use crate::value::{Error, Value, ValueResult};

pub(super) const FUNCTIONS: &[Function] = &[
    ("gmtime", 0, |call| {
        nullary(call, |it| read(&it).map(fields))
    }),
    ("mktime", 0, |call| nullary(call, mktime)),
    ("fromdateiso8601", 0, |call| nullary(call, from_rfc3339)),
    ("todateiso8601", 0, |call| nullary(call, to_rfc3339)),
    ("strftime", 1, |call| unary(call, strftime)),
    ("strptime", 1, |call| unary(call, strptime)),
];

/// Reads seconds since 1970, or an array as `gmtime` returns it.
fn read(time: &Value) -> ValueResult<DateTime<Utc>> {
    let seconds = match time {
        Value::Array(array) => seconds(array.items()),
        _ => time.number().ok(),
    };
    let micros = seconds
        .filter(|it| it.is_finite())
        .map(|it| (it * 1e6).round() as i64);
    let read = micros.and_then(DateTime::from_timestamp_micros);
    read.ok_or_else(|| time.unexpected("seconds since 1970 or the result of gmtime"))
}

/// Fields may exceed their range, as in `.[2] += 30 | mktime`.
fn seconds(fields: &[Value]) -> Option<f64> {
    let field = |at: usize| fields.get(at)?.number().ok();
    let months = (field(0)? * 12.0 + field(1)?).floor();
    let (year, month) = (months.div_euclid(12.0), months.rem_euclid(12.0));
    let first = NaiveDate::from_ymd_opt(year as i32, month as u32 + 1, 1)?;
    let first = first.and_time(NaiveTime::MIN).and_utc().timestamp();
    let hours = (field(2)? - 1.0) * 24.0 + field(3)?;
    Some(first as f64 + (hours * 60.0 + field(4)?) * 60.0 + field(5)?)
}

/// The result of `gmtime`.
fn fields(time: DateTime<Utc>) -> Value {
    let time = time.naive_utc();
    let fields: [f64; 8] = [
        time.year().into(),
        time.month0().into(),
        time.day().into(),
        time.hour().into(),
        time.minute().into(),
        f64::from(time.second()) + f64::from(time.nanosecond()) / 1e9,
        time.weekday().num_days_from_sunday().into(),
        time.ordinal0().into(),
    ];
    fields.into_iter().map(Value::from).collect()
}

fn mktime(time: Value) -> ValueResult {
    Ok((read(&time)?.timestamp() as f64).into())
}

fn strftime(time: Value, format: Value) -> ValueResult {
    let mut text = String::new();
    let written = read(&time)?.format(format.text()?).write_to(&mut text);
    written.map_err(|_| Error::str(format!("invalid date format {format}")))?;
    Ok(text.into())
}

fn strptime(text: Value, format: Value) -> ValueResult {
    let time = parse(text.text()?, format.text()?).map(fields);
    time.map_err(|error| Error::str(format!("cannot parse {text} as {format}: {error}")))
}

fn parse(text: &str, format: &str) -> format::ParseResult<DateTime<Utc>> {
    let mut parsed = Parsed::new();
    format::parse(&mut parsed, text, StrftimeItems::new(format))?;
    // These defaults fail, harmlessly, for a field that the text has set.
    if parsed.timestamp().is_none() {
        if parsed.hour_mod_12().is_none() {
            _ = parsed.set_hour(0);
        }
        _ = parsed.set_minute(0);
    }
    _ = parsed.set_offset(0);
    Ok(parsed.to_datetime()?.to_utc())
}

fn to_rfc3339(time: Value) -> ValueResult {
    strftime(time, "%Y-%m-%dT%H:%M:%SZ".into())
}

/// Unlike jq, this accepts fractions and offsets, which the attribute `time` often has.
fn from_rfc3339(time: Value) -> ValueResult {
    let parsed = parse(time.text()?, "%+").map_err(|_| time.unexpected("an RFC 3339 time"))?;
    Ok((parsed.timestamp_micros() as f64 / 1e6).into())
}
