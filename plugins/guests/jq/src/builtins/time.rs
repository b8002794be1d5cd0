//! Functions on dates. All times are in UTC.

use chrono::format::{self, Fixed, Item, Numeric, Parsed, StrftimeItems};
use chrono::{DateTime, Datelike, NaiveDate, NaiveTime, Timelike, Utc};

use super::native::{Function, nullary, unary};
use crate::value::{Error, Value, ValueResult};

/// What jq reports as the day of the week and of the year for a time without a date.
const UNKNOWN_DAYS: [u32; 2] = [8, 367];

pub(super) const FUNCTIONS: &[Function] = &[
    ("gmtime", 0, |call| nullary(call, gmtime)),
    ("mktime", 0, |call| nullary(call, mktime)),
    ("fromdateiso8601", 0, |call| nullary(call, from_rfc3339)),
    ("todateiso8601", 0, |call| nullary(call, to_rfc3339)),
    ("strftime", 1, |call| unary(call, strftime)),
    ("strptime", 1, |call| unary(call, strptime)),
];

/// Fails for a format with an unknown conversion.
pub(crate) fn check_date_format(format: &str) -> Result<(), String> {
    match StrftimeItems::new(format).any(|item| item == Item::Error) {
        true => Err(format!(
            "the date format {format:?} has an unknown conversion"
        )),
        false => Ok(()),
    }
}

/// Reads seconds since 1970, or an array as `gmtime` returns it.
fn read(time: &Value) -> ValueResult<DateTime<Utc>> {
    let seconds = match time {
        Value::Array(array) => seconds(array.items()),
        _ => time.number().ok(),
    };
    let read = seconds.filter(|it| it.is_finite()).and_then(|it| {
        let micros = ((it - it.floor()) * 1e6).round().min(999_999.0);
        DateTime::from_timestamp(it as i64, micros as u32 * 1000)
    });
    read.ok_or_else(|| time.unexpected("seconds since 1970 or the result of gmtime"))
}

/// Fields may exceed their range, as in `.[2] += 30 | mktime`, and the last ones may be missing.
fn seconds(fields: &[Value]) -> Option<f64> {
    let mut numbers = [1900.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0];
    for (number, field) in numbers.iter_mut().zip(fields) {
        *number = field.number().ok()?.trunc();
    }
    let [year, month, day, hour, minute, second, ..] = numbers;
    let months = year * 12.0 + month;
    let (year, month) = (months.div_euclid(12.0), months.rem_euclid(12.0));
    let first = NaiveDate::from_ymd_opt(year as i32, month as u32 + 1, 1)?;
    let first = first.and_time(NaiveTime::MIN).and_utc().timestamp();
    Some(first as f64 + (((day - 1.0) * 24.0 + hour) * 60.0 + minute) * 60.0 + second)
}

fn gmtime(time: Value) -> ValueResult {
    let seconds = time.number()?;
    Ok(fields(read(&time)?, seconds - seconds.floor()))
}

/// The result of `gmtime`.
fn fields(time: DateTime<Utc>, fraction: f64) -> Value {
    let time = time.naive_utc();
    let fields: [f64; 8] = [
        time.year().into(),
        time.month0().into(),
        time.day().into(),
        time.hour().into(),
        time.minute().into(),
        f64::from(time.second()) + fraction,
        time.weekday().num_days_from_sunday().into(),
        time.ordinal0().into(),
    ];
    fields.into_iter().map(Value::from).collect()
}

fn mktime(time: Value) -> ValueResult {
    time.elements()?;
    Ok((read(&time)?.timestamp() as f64).into())
}

fn strftime(time: Value, format: Value) -> ValueResult {
    let mut text = String::new();
    let time = read(&time)?;
    let years = [time.year(), time.iso_week().year(), time.year() / 100];
    let [year, iso_year, century] = years.map(|it| it.to_string());
    // chrono pads a short year, and signs a long one.
    let items = StrftimeItems::new(format.text()?).map(|item| match item {
        Item::Numeric(Numeric::Year, _) => Item::Literal(&year),
        Item::Numeric(Numeric::IsoYear, _) => Item::Literal(&iso_year),
        Item::Numeric(Numeric::YearDiv100, _) => Item::Literal(&century),
        other => other,
    });
    let written = time.format_with_items(items).write_to(&mut text);
    written.map_err(|_| format.unexpected("a date format"))?;
    Ok(text.into())
}

fn strptime(text: Value, format: Value) -> ValueResult {
    let parsed = parse(text.text()?, format.text()?);
    let parsed =
        parsed.map_err(|error| Error::str(format!("cannot parse {text} as {format}: {error}")))?;
    parsed_fields(&parsed).ok_or_else(|| text.unexpected("a date"))
}

fn parse(text: &str, format: &str) -> format::ParseResult<Parsed> {
    let mut parsed = Parsed::new();
    // These items also accept abbreviations, and `Z`.
    let items = StrftimeItems::new(format).map(|item| match item {
        Item::Fixed(Fixed::ShortMonthName) => Item::Fixed(Fixed::LongMonthName),
        Item::Fixed(Fixed::ShortWeekdayName) => Item::Fixed(Fixed::LongWeekdayName),
        Item::Fixed(Fixed::TimezoneOffset) => StrftimeItems::new("%#z").next().unwrap_or(item),
        other => other,
    });
    format::parse(&mut parsed, text, items).map(|()| parsed)
}

/// The result of `strptime`. As in jq, the fields need not form a whole or valid date.
fn parsed_fields(parsed: &Parsed) -> Option<Value> {
    let fraction = f64::from(parsed.nanosecond().unwrap_or(0)) / 1e9;
    if let Some(seconds) = parsed.timestamp() {
        return Some(fields(DateTime::from_timestamp(seconds, 0)?, fraction));
    }
    let short_year = parsed
        .year_mod_100()
        .map(|it| it + if it < 69 { 2000 } else { 1900 });
    // A day of the year or of a week names the month and the day too.
    let derived = parsed.to_naive_date().ok();
    let year = parsed.year().or(short_year).or(derived.map(|it| it.year()));
    let month = parsed.month().or(derived.map(|it| it.month()));
    let day = parsed.day().or(derived.map(|it| it.day()));
    let hour = parsed.hour_div_12().unwrap_or(0) * 12 + parsed.hour_mod_12().unwrap_or(0);
    let (minute, second) = (parsed.minute().unwrap_or(0), parsed.second().unwrap_or(0));
    let rest = [
        month.map_or(0, |it| it - 1),
        day.unwrap_or(0),
        hour,
        minute,
        second,
    ];
    let mut given = vec![Value::from(f64::from(year.unwrap_or(1900)))];
    given.extend(rest.map(|it| f64::from(it).into()));
    let offset = parsed.offset().unwrap_or(0);
    let time = DateTime::from_timestamp(seconds(&given)? as i64 - i64::from(offset), 0)?;
    if offset != 0 {
        return Some(fields(time, fraction));
    }
    let weekday = parsed.weekday().unwrap_or(time.weekday());
    // Without a day, January begins on the day before the year.
    let ordinal = match time.year() < year.unwrap_or(1900) {
        true => -1.0,
        false => time.ordinal0().into(),
    };
    let days = match year.is_some() || month.is_some() || day.is_some() {
        true => [weekday.num_days_from_sunday().into(), ordinal],
        false => UNKNOWN_DAYS.map(f64::from),
    };
    given[5] = (f64::from(second) + fraction).into();
    given.extend(days.map(Value::from));
    Some(given.into())
}

fn to_rfc3339(time: Value) -> ValueResult {
    strftime(time, "%Y-%m-%dT%H:%M:%SZ".into())
}

/// Unlike jq, this accepts fractions and offsets, which the attribute `time` often has.
fn from_rfc3339(time: Value) -> ValueResult {
    let parsed = parse(time.text()?, "%+").and_then(|it| it.to_datetime());
    let parsed = parsed.map_err(|_| time.unexpected("an RFC 3339 time"))?;
    Ok((parsed.timestamp_micros() as f64 / 1e6).into())
}
