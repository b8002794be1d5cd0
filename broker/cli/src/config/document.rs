//! The configuration file that `config export` prints and `config apply` reads.

pub(super) mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{self, Deserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::listing::{ACCOUNTS, DEFAULT_ACCOUNT, Resources, SUBSCRIPTIONS, kinds};
use crate::input::values::Subscription;
use crate::output;

/// The member with the resources of other accounts.
pub(super) const SECTIONS: &str = "account_resources";

/// The configuration of a broker.
#[derive(Debug, Serialize)]
pub(super) struct Document {
    /// The resources of the client's own account.
    #[serde(flatten)]
    pub(super) own: Resources,
    /// The resources of other accounts, by account.
    #[serde(
        rename = "account_resources",
        skip_serializing_if = "BTreeMap::is_empty"
    )]
    pub(super) accounts: BTreeMap<String, Resources>,
}

impl Document {
    /// Parses a file, and checks everything that needs no broker.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let malformed = |why| format!("not in the format of `config export`: {why}");
        let mut json = parse_exact_json(text).map_err(malformed)?;
        // Editors find their schema through this member.
        if let Some(members) = json.as_object_mut() {
            members.remove("$schema");
        }
        let mut own: Resources =
            serde_json::from_value(json).map_err(|error| malformed(error.to_string()))?;

        let mut accounts = BTreeMap::new();
        for (account, section) in own.remove(SECTIONS).unwrap_or_default() {
            let resources = read_section(&account, section);
            let resources = resources.map_err(|why| format!("{SECTIONS} {account:?}: {why}"))?;
            accounts.insert(account, resources);
        }
        check(&own)?;
        Ok(Self { own, accounts })
    }
}

/// Parses JSON. Rejects duplicate member names, and numbers that would be rounded.
pub(super) fn parse_exact_json(text: &str) -> Result<Value, String> {
    let explain = |error| crate::input::json_error::explain(text, &error);
    serde_json::from_str::<UniqueNames>(text).map_err(explain)?;
    // Parsing would round such a number before the broker could refuse it.
    if let Some(number) = output::inexact_number(text) {
        return Err(format!(
            "the number {number} would be rounded: configuration stores 64-bit integers and \
             doubles; use a string for higher precision"
        ));
    }
    serde_json::from_str(text).map_err(explain)
}

/// Checks the number of an account that has a section.
pub(super) fn check_account(account: &str) -> Result<(), String> {
    if account.len() != DEFAULT_ACCOUNT.len() || !account.bytes().all(|byte| byte.is_ascii_digit())
    {
        return Err("an account number must have 12 digits".to_owned());
    }
    if account == DEFAULT_ACCOUNT {
        return Err("the resources of the default account belong at the top level".to_owned());
    }
    Ok(())
}

/// Checks as much of a name as the path of a request needs. The broker checks the rest.
pub(super) fn check_name(kind: &str, name: &str) -> Result<(), String> {
    if kind == SUBSCRIPTIONS && name.parse::<Subscription>().is_err() {
        return Err(format!(
            "subscription {name:?}: the name must be TOPIC/NAME"
        ));
    }
    Ok(())
}

fn read_section(account: &str, section: Value) -> Result<Resources, String> {
    check_account(account)?;
    let resources: Resources =
        serde_json::from_value(section).map_err(|error| error.to_string())?;
    if resources.contains_key(ACCOUNTS) {
        return Err(format!("{ACCOUNTS:?} belongs at the top level"));
    }
    check(&resources).map(|()| resources)
}

fn check(resources: &Resources) -> Result<(), String> {
    let kinds = kinds();
    for (kind, configs) in resources {
        if !kinds.contains(&kind.as_str()) {
            return Err(format!(
                "unknown resource kind {kind:?}; expected one of {}",
                kinds.join(", ")
            ));
        }
        for (name, config) in configs {
            check_name(kind, name)?;
            if !config.is_object() {
                return Err(format!(
                    "{kind} {name:?}: the settings must be an object, such as {{}}"
                ));
            }
        }
    }
    Ok(())
}

/// Validates that no JSON object has a duplicate name. A map would silently keep the last value.
struct UniqueNames;

impl<'de> Deserialize<'de> for UniqueNames {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        reader.deserialize_any(Self)
    }
}

impl<'de> Visitor<'de> for UniqueNames {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self, A::Error> {
        let mut names = BTreeSet::new();
        while let Some(name) = map.next_key::<String>()? {
            if let Some(name) = names.replace(name) {
                return Err(de::Error::custom(format!("{name:?} appears twice")));
            }
            map.next_value::<Self>()?;
        }
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_str<E: de::Error>(self, _: &str) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E: de::Error>(self, _: bool) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_i64<E: de::Error>(self, _: i64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E: de::Error>(self, _: u64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_f64<E: de::Error>(self, _: f64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_unit<E: de::Error>(self) -> Result<Self, E> {
        Ok(self)
    }
}
