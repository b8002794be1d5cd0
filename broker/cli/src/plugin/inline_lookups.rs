//! Runs a file of test cases whose `lookups` has rows and dummy secrets instead of versions.
//!
//! They are only ever uploaded to a temporary broker.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use crate::client::{Client, lookups};
use crate::input::table::Table;

type Members<'t> = BTreeMap<String, &'t RawValue>;

const FORMS: &str = r#"expected {"rows": {KEY: VALUE}} or {"secrets": {NAME: TEXT}}"#;

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Content<'t> {
    Rows(#[serde(borrow)] &'t RawValue),
    Secrets(#[serde(borrow)] &'t RawValue),
}

struct InlineLookup {
    name: String,
    table: Table,
    is_secret: bool,
}

/// The request of a trial, with the lookups that must exist before it is sent.
pub(super) struct Cases {
    /// The text of the file, with pins in place of inline lookups.
    pub(super) request: String,
    /// Whether the file has lookups, inline or as pins.
    pub(super) has_lookups: bool,
    inline: Vec<InlineLookup>,
}

impl Cases {
    /// Extracts the inline lookups from the JSON of a file. The broker checks the rest.
    pub(super) fn parse(trial: &str) -> Result<Self> {
        let mut cases = Self {
            request: trial.to_owned(),
            has_lookups: false,
            inline: Vec::new(),
        };
        let members: Members<'_> = serde_json::from_str(trial).unwrap_or_default();
        let Some(field) = members.get("lookups") else {
            return Ok(cases);
        };

        let given: Members<'_> =
            serde_json::from_str(field.get()).context("`lookups` is no object")?;
        cases.has_lookups = !given.is_empty();
        if given.values().all(|json| json.get().starts_with('"')) {
            return Ok(cases);
        }
        if members.contains_key("stored") {
            bail!(
                "inline lookups work only with `cases`; for retained events, name their versions"
            );
        }

        let mut pins = BTreeMap::new();
        for (name, json) in given {
            let lookup = InlineLookup::parse(name, json)?;
            pins.insert(lookup.name.clone(), lookup.table.version());
            cases.inline.push(lookup);
        }
        cases.pin(&pins)?;
        Ok(cases)
    }

    /// Sets the `lookups` of the request to a map of names and versions.
    pub(super) fn pin(&mut self, pins: &impl Serialize) -> Result<()> {
        let pins = to_raw_value(pins)?;
        let mut members: Members<'_> = serde_json::from_str(&self.request)?;
        members.insert("lookups".to_owned(), &pins);

        self.request = serde_json::to_string(&members)?;
        self.has_lookups = true;
        Ok(())
    }

    pub(super) fn has_inline_lookups(&self) -> bool {
        !self.inline.is_empty()
    }

    /// Uploads the inline lookups to a temporary broker.
    pub(super) async fn upload(&self, temporary: &mut Client) -> Result<()> {
        for lookup in &self.inline {
            let InlineLookup { name, table, .. } = lookup;
            let uploaded = lookups::upload(
                temporary,
                name,
                &table.version(),
                table.to_upload(),
                lookup.is_secret,
            )
            .await;
            uploaded.with_context(|| format!("the lookup {name}"))?;
        }
        Ok(())
    }

    /// Deletes them again, so that the next file may use a name for another kind of lookup.
    pub(super) async fn delete(&self, temporary: &mut Client) -> Result<()> {
        for InlineLookup { name, table, .. } in &self.inline {
            temporary
                .delete(lookups::endpoint(name, &table.version()))
                .await?;
        }
        Ok(())
    }
}

impl InlineLookup {
    fn parse(name: String, json: &RawValue) -> Result<Self> {
        let (rows, is_secret) = match serde_json::from_str(json.get()) {
            Ok(Content::Rows(rows)) if rows.get().starts_with('{') => (rows, false),
            Ok(Content::Secrets(rows)) if rows.get().starts_with('{') => (rows, true),
            _ if json.get().starts_with('"') => {
                bail!("the lookup {name}: if one lookup is inline, all must be; {FORMS}")
            }
            _ => bail!("the lookup {name}: {FORMS}"),
        };

        let table = Table::from_object(rows.get(), is_secret);
        let table = table.with_context(|| format!("the lookup {name}"))?;
        Ok(Self {
            name,
            table,
            is_secret,
        })
    }
}
