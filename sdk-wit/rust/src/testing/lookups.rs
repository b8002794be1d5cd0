//! The lookups of a test, which stand in for the broker's.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::panic::{self, AssertUnwindSafe};
use std::rc::Rc;

use serde::de::IgnoredAny;

use crate::{Failure, Problem};

/// The values of a lookup by their keys: JSON text in a table, and any bytes in a secret lookup.
type Rows = BTreeMap<String, Vec<u8>>;

thread_local! {
    /// The lookups of the harness that is calling its plugin.
    static CURRENT: RefCell<Rc<Lookups>> = RefCell::default();
}

/// The tables and dummy secrets that a test's stage pins. Pass them to a harness's `with_lookups`.
///
/// ```
/// use millrace_plugin::testing::Lookups;
/// use serde_json::json;
///
/// let lookups = Lookups::new()
///     .table("customers", [("c1", json!({"region": "eu"}))])
///     .secrets("keys", [("email", "dummy")]);
/// ```
#[derive(Clone, Debug, Default)]
pub struct Lookups(BTreeMap<String, Lookup>);

#[derive(Clone, Debug)]
enum Lookup {
    Table(Rows),
    Secrets(Rows),
}

impl Lookups {
    /// Creates an empty set, which denies every name.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a table. A row is a key with a [`serde_json::Value`], or with JSON text.
    ///
    /// # Panics
    /// If a value is not JSON, or if a key occurs twice. The broker refuses such a table.
    #[must_use]
    pub fn table<K: Into<String>, V: Display>(
        mut self,
        name: &str,
        rows: impl IntoIterator<Item = (K, V)>,
    ) -> Self {
        let mut table = Rows::new();
        for (key, value) in rows {
            let key = key.into();
            let json = value.to_string();
            let is_json = serde_json::from_str::<IgnoredAny>(&json).is_ok();
            assert!(is_json, "the row {key:?} of {name} is not JSON: {json}");
            assert!(!table.contains_key(&key), "{name} has two rows {key:?}");
            table.insert(key, json.into_bytes());
        }

        self.0.insert(name.to_owned(), Lookup::Table(table));
        self
    }

    /// Adds a secret lookup, with the name and the value of each secret.
    #[must_use]
    pub fn secrets<K: Into<String>, V: AsRef<[u8]>>(
        mut self,
        name: &str,
        secrets: impl IntoIterator<Item = (K, V)>,
    ) -> Self {
        let secrets = secrets
            .into_iter()
            .map(|(key, secret)| (key.into(), secret.as_ref().to_vec()))
            .collect();
        self.0.insert(name.to_owned(), Lookup::Secrets(secrets));
        self
    }

    fn pinned(&self, name: &str) -> &Lookup {
        let Some(lookup) = self.0.get(name) else {
            deny(format!("the stage does not pin the lookup {name}"));
        };
        lookup
    }

    fn rows(&self, name: &str) -> &Rows {
        let Lookup::Table(rows) = self.pinned(name) else {
            deny(format!(
                "the lookup {name} is secret, so only hmac can use it"
            ));
        };
        rows
    }

    fn secret(&self, name: &str, key: &str) -> &[u8] {
        let Lookup::Secrets(secrets) = self.pinned(name) else {
            deny(format!("hmac needs a secret lookup, but {name} is a table"));
        };
        let Some(secret) = secrets.get(key) else {
            deny(format!("the lookup {name} has no secret {key}"));
        };
        secret
    }
}

/// Why the broker would end a call with `plugin_denied`.
pub(super) struct Denial(String);

impl From<Denial> for Failure {
    fn from(denial: Denial) -> Self {
        Self::reject("plugin_denied", &denial.0)
    }
}

impl From<Denial> for Problem {
    fn from(denial: Denial) -> Self {
        Self::new("", format!("plugin_denied: {}", denial.0))
    }
}

/// Ends the plugin's call. As in the broker, the plugin gets no error that it could ignore.
fn deny(detail: String) -> ! {
    panic::resume_unwind(Box::new(Denial(detail)))
}

/// Runs a plugin's code with `lookups` pinned. The plugin's own panics pass through.
pub(super) fn run_with<T>(lookups: &Rc<Lookups>, call: impl FnOnce() -> T) -> Result<T, Denial> {
    let previous = CURRENT.replace(Rc::clone(lookups));
    let outcome = panic::catch_unwind(AssertUnwindSafe(call));
    CURRENT.set(previous);

    outcome.map_err(|payload| match payload.downcast::<Denial>() {
        Ok(denial) => *denial,
        Err(other_panic) => panic::resume_unwind(other_panic),
    })
}

pub(crate) fn get(name: &str, key: &str) -> Option<Vec<u8>> {
    CURRENT.with_borrow(|lookups| lookups.rows(name).get(key).cloned())
}

pub(crate) fn floor(name: &str, key: &str) -> Option<Vec<u8>> {
    CURRENT.with_borrow(|lookups| floor_row(lookups.rows(name), key).cloned())
}

#[cfg(not(target_family = "wasm"))]
pub(crate) fn hmac(name: &str, key: &str, data: &[u8]) -> Vec<u8> {
    use hmac::{Hmac, KeyInit, Mac};

    let secret = CURRENT.with_borrow(|lookups| lookups.secret(name, key).to_vec());
    let mac = Hmac::<sha2::Sha256>::new_from_slice(&secret).expect("HMAC takes keys of any length");
    mac.chain_update(data).finalize().into_bytes().to_vec()
}

fn floor_row<'a>(rows: &'a Rows, key: &str) -> Option<&'a Vec<u8>> {
    let numbered_rows: Option<Vec<_>> = rows
        .iter()
        .map(|(row_key, row)| Some((Decimal::parse(row_key)?, row)))
        .collect();
    let Some(numbered_rows) = numbered_rows else {
        let (_, row) = rows.range(..=key.to_owned()).next_back()?;
        return Some(row);
    };

    // Among equal numbers, such as `007` and `7`, the last one by bytes wins.
    let wanted = Decimal::parse(key)?;
    numbered_rows
        .into_iter()
        .filter(|(number, _)| number.compare(&wanted).is_le())
        .max_by(|(left, _), (right, _)| left.compare(right))
        .map(|(_, row)| row)
}

/// A decimal number of any length, without its leading and trailing zeros.
struct Decimal<'a> {
    is_negative: bool,
    whole: &'a str,
    fraction: &'a str,
}

impl<'a> Decimal<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
        if !is_digits(whole) || !is_digits(fraction) {
            return None;
        }

        let whole = whole.trim_start_matches('0');
        let fraction = fraction.trim_end_matches('0');
        let is_zero = whole.is_empty() && fraction.is_empty();
        Some(Self {
            is_negative: text.starts_with('-') && !is_zero,
            whole,
            fraction,
        })
    }

    fn compare(&self, other: &Self) -> Ordering {
        match (self.is_negative, other.is_negative) {
            (false, false) => self.magnitude().cmp(&other.magnitude()),
            (true, true) => other.magnitude().cmp(&self.magnitude()),
            (true, false) => Ordering::Less,
            (false, true) => Ordering::Greater,
        }
    }

    /// A key that orders numbers by their absolute value.
    fn magnitude(&self) -> (usize, &str, &str) {
        (self.whole.len(), self.whole, self.fraction)
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}
