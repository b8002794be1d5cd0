//! Reads the lookups that a project file or one of its tests defines, and pins them in stages.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use serde_json::{Map, Value};

use super::references::Directory;
use super::secrets::NamedSecrets;
use crate::client::jq_version;
use crate::config::project::pins::{self, EXTERNAL, LOOKUPS};
use crate::config::project::yaml::{Entry, Invalid, Node, Position};
use crate::input::stages;
use crate::input::table::{self, ColumnTypes, Table, TableOptions};

/// The value of a secret, or the only row of a table, that no test gives.
const STAND_IN: &str = "stand-in";

const FORMS: &str = "a lookup has `file` (with `key`, `value`, `types`, `columns`, `delimiter` and \
                     `encoding`), or `rows`, or `version` and `secrets`";
const TEST_FORMS: &str = "a lookup of a test has either `rows` or `secrets`";

/// Lookups by name.
pub(in crate::config::project) type Definitions = BTreeMap<String, Definition>;

/// One version of a lookup.
#[derive(Clone)]
pub(in crate::config::project) struct Definition {
    pub(in crate::config::project) version: String,
    /// `None` for a secret that has not been read.
    pub(in crate::config::project) table: Option<Arc<Table>>,
    pub(in crate::config::project) is_secret: bool,
    secrets: NamedSecrets,
    /// How its file was read.
    options: TableOptions,
    pub(super) at: Position,
}

impl fmt::Debug for Definition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.version)
    }
}

impl Definition {
    fn new(table: Table, is_secret: bool, at: Position) -> Self {
        Self {
            version: table.version(),
            table: Some(Arc::new(table)),
            is_secret,
            secrets: NamedSecrets::default(),
            options: TableOptions::default(),
            at,
        }
    }

    fn of_rows(rows: Map<String, Value>, is_secret: bool, at: Position) -> Result<Self, Invalid> {
        let table = Table::from_rows(rows).map_err(|error| at.error(format!("{error:#}")))?;
        Ok(Self::new(table, is_secret, at))
    }

    /// Returns a table with one row, with which a temporary broker can check the stages.
    pub(super) fn stand_in() -> Self {
        let rows = Map::from_iter([(STAND_IN.to_owned(), STAND_IN.into())]);
        Self::of_rows(rows, false, Position::START).expect("the row is valid")
    }

    /// Returns a secret with the keys of this one, and stand-ins where `dummies` has no value.
    pub(super) fn with_dummies(&self, dummies: Map<String, Value>) -> Result<Self, Invalid> {
        let keys = self.secrets.names();
        let mut rows = Map::from_iter(keys.map(|key| (key.to_owned(), STAND_IN.into())));
        rows.extend(dummies);
        Self::of_rows(rows, true, self.at)
    }

    pub(super) fn read_secrets(&mut self) -> Result<(), Invalid> {
        if self.is_secret {
            self.table = Self::of_rows(self.secrets.read()?, true, self.at)?.table;
        }
        Ok(())
    }
}

/// Reads the member `lookups` of a file.
pub(super) fn read(root: &Node, directory: &Directory) -> Result<Definitions, Invalid> {
    let mut definitions = Definitions::new();
    for entry in root.entries_of(LOOKUPS, "`lookups`")? {
        check_name(&entry.key).map_err(|why| entry.at.error(why))?;
        definitions.insert(entry.key.clone(), definition(entry, directory)?);
    }
    Ok(definitions)
}

fn definition(entry: &Entry, directory: &Directory) -> Result<Definition, Invalid> {
    let node = &entry.value;
    if let Some(path) = node.get("file") {
        let keys = [
            "file",
            "key",
            "value",
            "types",
            "columns",
            "delimiter",
            "encoding",
        ];
        check_keys(node, &keys, FORMS)?;
        let options = table_options(node)?;
        let table = Table::read(&directory.inside(path)?, &options);
        let table = table.map_err(|error| path.error(format!("{error:#}")))?;
        return Ok(Definition {
            options,
            ..Definition::new(table, false, entry.at)
        });
    }
    if let Some(rows) = node.get("rows") {
        check_keys(node, &["rows"], FORMS)?;
        return Definition::of_rows(inline_rows(rows, directory)?, false, entry.at);
    }

    check_keys(node, &["version", "secrets"], FORMS)?;
    let secrets = node.get("secrets").ok_or_else(|| entry.at.error(FORMS))?;
    let missing = "a secret lookup needs `version`, such as '2027-01': change it with the secrets";
    let version = node.get("version").ok_or_else(|| entry.at.error(missing))?;
    Ok(Definition {
        version: secret_version(version)?,
        table: None,
        is_secret: true,
        secrets: NamedSecrets::parse(secrets, directory)?,
        options: TableOptions::default(),
        at: entry.at,
    })
}

/// Reads the member `lookups` of a test. `defined` are those of the file.
pub(super) fn read_for_test(
    test: &Node,
    defined: &Definitions,
    directory: &Directory,
) -> Result<Definitions, Invalid> {
    let mut definitions = Definitions::new();
    for Entry { key, at, value } in test.entries_of(LOOKUPS, "`lookups`")? {
        check_keys(value, &["rows", "secrets"], TEST_FORMS)?;
        let [given] = value.entries("a lookup")? else {
            return Err(at.error(TEST_FORMS));
        };

        let is_secret = given.key == "secrets";
        let rows = inline_rows(&given.value, directory)?;
        if is_secret
            && !rows
                .values()
                .all(|dummy| dummy.as_str().is_some_and(|text| !text.is_empty()))
        {
            return Err(given
                .at
                .error("each dummy secret must be text that is not empty"));
        }

        let definition = match defined.get(key) {
            Some(own) if own.is_secret != is_secret => {
                let expected = if own.is_secret { "secrets" } else { "rows" };
                return Err(given
                    .at
                    .error(format!("the file's lookup {key:?} needs `{expected}`")));
            }
            Some(own) if is_secret => own.with_dummies(rows)?,
            Some(Definition {
                table: Some(table),
                options,
                ..
            }) => {
                let table = table.stand_in(options, rows);
                let table = table.map_err(|error| at.error(format!("{error:#}")))?;
                Definition::new(table, false, *at)
            }
            _ => Definition::of_rows(rows, is_secret, *at)?,
        };
        definitions.insert(
            key.clone(),
            Definition {
                at: *at,
                ..definition
            },
        );
    }
    Ok(definitions)
}

fn check_keys(node: &Node, allowed: &[&str], forms: &str) -> Result<(), Invalid> {
    let mut entries = node.entries("a lookup")?.iter();
    match entries.find(|entry| !allowed.contains(&entry.key.as_str())) {
        Some(other) => Err(other
            .at
            .error(format!("unexpected key {:?}; {forms}", other.key))),
        None => Ok(()),
    }
}

fn table_options(node: &Node) -> Result<TableOptions, Invalid> {
    let column = |key: &str| match node.get(key) {
        Some(name) => Ok(Some(name.text("the name of a column")?.to_owned())),
        None => Ok(None),
    };
    Ok(TableOptions {
        key: column("key")?,
        value: column("value")?,
        delimiter: node.get("delimiter").map(delimiter).transpose()?,
        columns: node.get("columns").map(column_names).transpose()?,
        encoding: node.get("encoding").map(encoding).transpose()?,
        types: column_types(node)?,
    })
}

fn column_names(node: &Node) -> Result<Vec<String>, Invalid> {
    let mut names = Vec::new();
    for name in node.items("`columns`")? {
        names.push(name.text("the name of a column")?.to_owned());
    }
    if names.is_empty() {
        return Err(node.error("`columns` needs at least one name"));
    }
    Ok(names)
}

fn encoding(node: &Node) -> Result<&'static encoding_rs::Encoding, Invalid> {
    table::encoding(node.text("`encoding`")?).map_err(|why| node.error(why))
}

fn column_types(lookup: &Node) -> Result<ColumnTypes, Invalid> {
    let mut types = ColumnTypes::new();
    for Entry { key, value, .. } in lookup.entries_of("types", "`types`")? {
        let column_type = value.text("a type")?.parse();
        types.insert(
            key.clone(),
            column_type.map_err(|why: &str| value.error(why))?,
        );
    }
    Ok(types)
}

fn delimiter(node: &Node) -> Result<char, Invalid> {
    match node.text("`delimiter`")? {
        "tab" | "\\t" => Ok('\t'),
        text => text
            .parse()
            .map_err(|_| node.error("`delimiter` is one character, such as ';', or `tab`")),
    }
}

fn inline_rows(node: &Node, directory: &Directory) -> Result<Map<String, Value>, Invalid> {
    match directory.value("", node)? {
        Value::Object(rows) => Ok(rows),
        _ => Err(node.error("this must map keys to values; a CSV file belongs in `file`")),
    }
}

fn secret_version(node: &Node) -> Result<String, Invalid> {
    let version = node.text("`version`")?;
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._+-".contains(letter);
    if !(1..=64).contains(&version.len()) || !version.chars().all(is_allowed) {
        return Err(node.error("a version has 1 to 64 letters, digits, '.', '_', '+' or '-'"));
    }
    Ok(version.to_owned())
}

fn check_name(name: &str) -> Result<(), String> {
    if super::is_name(name) {
        return Ok(());
    }
    Err(format!(
        "the name of a lookup has {}, unlike {name:?}",
        super::NAME_RULE
    ))
}

/// Turns each `lookups: [NAME]` in the stages of `body` into pins.
pub(super) fn pin(body: &mut Value, definitions: &Definitions) -> Result<(), String> {
    for stage in pins::stages_mut(body)
        .into_iter()
        .filter_map(Value::as_object_mut)
    {
        let pins = match stage.remove(LOOKUPS) {
            None => continue,
            Some(Value::Array(names)) => pins_of_names(&names, definitions)?,
            Some(Value::Object(pins)) if pins.values().all(Value::is_string) => pins,
            Some(_) => {
                let expected =
                    "a list of names, such as [customers], or map names to quoted versions";
                return Err(format!("the `lookups` of a stage must be {expected}"));
            }
        };
        if !pins.is_empty() {
            stage.insert(LOOKUPS.to_owned(), pins.into());
        }
    }

    let external = pins::external(body);
    for (name, version) in pins::of(body) {
        check_name(name)?;
        if version != EXTERNAL && external.contains(name) {
            return Err(format!(
                "give the lookup {name:?} a version in all stages, or in none"
            ));
        }
    }
    Ok(())
}

/// Returns the lookups that a jq expression in `body` names although its stage does not pin them.
/// The broker would accept the stage, and then fail on each event.
pub(super) fn unpinned(body: &Value) -> BTreeSet<&str> {
    let mut names = BTreeSet::new();
    for stage in pins::stages(body)
        .into_iter()
        .filter(|stage| stage["name"] == stages::JQ)
    {
        let mut named = jq_version::named_lookups(&stage["config"]);
        named.retain(|name| super::is_name(name) && stage[LOOKUPS].get(name).is_none());
        names.extend(named);
    }
    names
}

fn pins_of_names(names: &[Value], definitions: &Definitions) -> Result<Map<String, Value>, String> {
    let mut pins = Map::new();
    for name in names {
        let name = name
            .as_str()
            .ok_or("the name of a lookup must be text: quote it")?;
        let version = definitions
            .get(name)
            .map_or(EXTERNAL, |defined| &defined.version);
        pins.insert(name.to_owned(), version.into());
    }
    Ok(pins)
}
