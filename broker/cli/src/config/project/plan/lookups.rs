//! Finds the lookups whose version a plan replaces, and what a reviewer must know about them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context as _, Result};

use super::Planner;
use super::routing::source_topic;
use crate::client::Client;
use crate::client::lookups::{self, Lookup};
use crate::config::key::{Key, in_account};
use crate::config::project::in_force::Pinned;
use crate::config::project::item::{Action, Exit, Item, RESHAPED, SHRUNK};
use crate::config::project::pins::{self, EXTERNAL, LOOKUPS};
use crate::config::project::table_change::{NewTable, TableChange};
use crate::config::project::unit::Unit;
use crate::config::project::verdict::Warning;
use crate::failure;
use crate::input::table::Table;
use crate::output::count;

const LINK_NOTE: &str = "a change cannot hold a link: it gets the new lookup after the promotion, \
                         and keeps it in a rollback";

/// The versions of one lookup that lose and gain pins.
#[derive(Default)]
struct Move {
    from: BTreeSet<String>,
    to: BTreeSet<String>,
    /// The indexes of the items that lose or gain one.
    items: BTreeSet<usize>,
}

/// Returns the lookups in which one version replaces another, also across a rename.
fn moves(items: &[Item]) -> BTreeMap<Key, Move> {
    let mut moves = BTreeMap::<Key, Move>::new();
    for (index, item) in items.iter().enumerate() {
        let current = item.current.as_ref();
        let before = current
            .map(|stored| pins::of_fields(&stored.fields))
            .unwrap_or_default();
        let after = match item.merge.version_state {
            Some(_) => pins::of_fields(&item.wanted),
            None => pins::of_fields(&item.result),
        };

        for pin @ &(name, version) in before.symmetric_difference(&after) {
            if version == EXTERNAL {
                continue;
            }
            let moved = moves.entry(lookup_key(&item.key, name)).or_default();
            let side = if after.contains(pin) {
                &mut moved.to
            } else {
                &mut moved.from
            };
            side.insert(version.to_owned());
            moved.items.insert(index);
        }
    }
    moves.retain(|_, moved| !moved.from.is_empty() && !moved.to.is_subset(&moved.from));
    moves
}

fn lookup_key(user: &Key, name: &str) -> Key {
    Key::new(user.account.as_deref(), LOOKUPS, name)
}

/// Whether a stage of an item may read what a table has lost. An expression that names none of the
/// remaining columns passes whole rows on.
fn may_depend_on(item: &Item, change: &TableChange) -> bool {
    let body = item.result.body(&item.key.kind);
    let mut stages = pins::stages(&body).into_iter();
    stages.any(|stage| match stage["config"]["expression"].as_str() {
        _ if stage[LOOKUPS].is_null() => false,
        Some(expression) => {
            let names_loss = change
                .losses
                .iter()
                .any(|loss| expression.contains(&loss.word));
            names_loss || !change.columns.iter().any(|name| expression.contains(name))
        }
        None => true,
    })
}

/// Returns pairs of topics that must change together, because their stages share a new table.
pub(super) fn linked_topics(items: &[Item]) -> Vec<(Key, Key)> {
    let mut pairs = Vec::new();
    for moved in moves(items).values() {
        let users = moved.items.iter().map(|index| &items[*index]);
        let topics = Vec::from_iter(users.filter_map(|item| source_topic(&item.key, &item.result)));
        pairs.extend(topics.iter().cloned().zip(topics.iter().skip(1).cloned()));
    }
    pairs
}

impl Planner<'_> {
    /// Marks the units that replace a secret, or that a link must wait for.
    pub(super) fn mark_lookup_units(&self, items: &mut [Item], units: &mut [Unit]) {
        for (lookup, moved) in moves(items) {
            let members = moved
                .items
                .iter()
                .filter_map(|index| items[*index].member_of());
            let unit_indexes = BTreeSet::from_iter(members);

            let mut has_link = false;
            for index in &moved.items {
                let item = &mut items[*index];
                if item.key.kind == "links"
                    && item.action == Action::Change
                    && !unit_indexes.is_empty()
                {
                    has_link = true;
                    item.notes.push(LINK_NOTE.to_owned());
                }
            }

            for index in unit_indexes {
                units[index].needs_change |= has_link;
                units[index].replaces_secret |= self.is_secret(&lookup);
            }
        }
    }

    fn is_secret(&self, lookup: &Key) -> bool {
        self.state
            .lookups
            .get(lookup)
            .is_some_and(|stored| stored.is_secret)
    }

    /// Describes the tables of the file that a write begins to pin.
    pub(super) fn new_tables(&self, items: &[Item]) -> Vec<NewTable> {
        let mut pinned = BTreeSet::new();
        for item in items {
            let current = item.current.as_ref();
            let before = current.map(|stored| pins::of_fields(&stored.fields));
            pinned.extend(&pins::of_fields(&item.result) - &before.unwrap_or_default());
        }

        let mut tables = Vec::new();
        for (name, defined) in &self.project.lookups {
            if let Some(table) = &defined.table
                && !defined.is_secret
                && pinned.contains(&(name.as_str(), defined.version.as_str()))
            {
                tables.push(NewTable {
                    lookup: name.clone(),
                    shape: table.shape(),
                    warnings: table.warnings.clone(),
                });
            }
        }
        tables
    }

    /// Compares each replaced table with its successor. Objects if half of its rows vanish, or if
    /// another shape changes the outcome of events.
    pub(super) async fn compare_tables(
        &self,
        client: &mut Client,
        items: &mut [Item],
        units: &[Unit],
    ) -> Result<Vec<TableChange>> {
        let mut changes = Vec::new();
        for (lookup, moved) in moves(items) {
            let Some(stored) = self.state.lookups.get(&lookup) else {
                continue;
            };
            let first_new = changes.len();
            for to in &moved.to {
                for from in moved.from.iter().filter(|from| *from != to) {
                    let change = self.compare_table(client, &lookup, stored, from, to).await;
                    changes.push(
                        change.with_context(|| format!("cannot compare the rows of {lookup}"))?,
                    );
                }
            }

            // An earlier apply of this version has had the consent.
            let is_new = moved
                .items
                .iter()
                .all(|index| items[*index].merge.version_state.is_none());
            let shrinkage = changes[first_new..].iter().find_map(TableChange::shrinkage);
            if is_new && let Some(detail) = shrinkage {
                self.object(items, &moved, SHRUNK, &detail, "is complete");
            }

            if is_new {
                for change in &changes[first_new..] {
                    self.judge_reshaping(items, units, &moved, change);
                }
            }
        }
        Ok(changes)
    }

    /// Outcomes change with new rows too, so it objects only if a stage depends on what is lost.
    fn judge_reshaping(
        &self,
        items: &mut [Item],
        units: &[Unit],
        moved: &Move,
        change: &TableChange,
    ) {
        let Some(detail) = change.reshaping() else {
            return;
        };
        let ids = Vec::from_iter(moved.items.iter().map(|index| items[*index].key.id()));
        let verdicts = units.iter().flat_map(|unit| &unit.verdicts);
        let verdicts =
            verdicts.filter(|verdict| ids.iter().any(|id| verdict.resources.contains(id)));
        let changed: u64 = verdicts.map(|verdict| verdict.impact.changed).sum();

        let mut users = moved.items.iter().map(|index| &items[*index]);
        if changed > 0 && users.any(|item| may_depend_on(item, change)) {
            let detail = format!(
                "{detail}, and the outcome of {} changes",
                count(changed, "event")
            );
            self.object(items, moved, RESHAPED, &detail, "was exported as before");
        } else if let Some(index) = moved.items.first() {
            let code = RESHAPED.to_owned();
            items[*index].warnings.push(Warning { code, detail });
        }
    }

    /// `expected` completes the advice "check that the table".
    fn object(
        &self,
        items: &mut [Item],
        moved: &Move,
        code: &'static str,
        detail: &str,
        expected: &str,
    ) {
        let is_accepted = moved
            .items
            .iter()
            .any(|index| self.accepts(&items[*index].key, code));
        let Some(item) = moved.items.first().map(|index| &mut items[*index]) else {
            return;
        };

        if is_accepted {
            item.warnings.push(Warning {
                code: code.to_owned(),
                detail: format!("{code}, as accepted: {detail}"),
            });
        } else {
            let advice = format!("check that the table {expected}, or add `--accept {code}`");
            item.block(Exit::Unsafe, code, format!("{detail}: {advice}"));
        }
    }

    async fn compare_table(
        &self,
        client: &mut Client,
        lookup: &Key,
        stored: &Lookup,
        from: &str,
        to: &str,
    ) -> Result<TableChange> {
        let stored_rows = |version: &str| stored.version(version).map(|stored| stored.rows);
        let own_rows = self.own_table(lookup, to).map(|table| table.len() as u64);
        let mut change = TableChange {
            lookup: lookup.full_name(),
            from: from.to_owned(),
            to: to.to_owned(),
            is_secret: stored.is_secret,
            rows_before: stored_rows(from),
            rows_after: own_rows.or(stored_rows(to)),
            rows: None,
            losses: Vec::new(),
            columns: Vec::new(),
        };

        if !stored.is_secret
            && change.rows_after.is_some()
            && let Some(old) = self.table(client, lookup, from).await?
            && let Some(new) = self.table(client, lookup, to).await?
        {
            change.rows = Some(new.compare(&old));
            let shape = new.shape();
            change.losses = shape.losses(&old.shape());
            change.columns = shape.column_names();
        }
        Ok(change)
    }

    fn own_table(&self, lookup: &Key, version: &str) -> Option<Arc<Table>> {
        let defined = self.project.lookups.get(&lookup.name);
        defined
            .filter(|defined| defined.version == version)?
            .table
            .clone()
    }

    /// Returns the rows of a version, unless the caller may not read them.
    async fn table(
        &self,
        client: &mut Client,
        lookup: &Key,
        version: &str,
    ) -> Result<Option<Arc<Table>>> {
        if let Some(table) = self.own_table(lookup, version) {
            return Ok(Some(table));
        }

        let download =
            async |client: &mut Client| lookups::download(client, &lookup.name, version).await;
        match in_account(client, lookup.account.as_ref(), download).await {
            Err(error) if failure::has_code(&error, "forbidden") => Ok(None),
            lines => Ok(Some(Arc::new(Table::from_lines(&lines?)?))),
        }
    }

    /// Notes the lookups that differ from the file, or that would have several versions in force.
    pub(super) fn lookup_notes(&self, items: &[Item]) -> Vec<String> {
        let mut notes = Vec::new();
        for (lookup, stored) in &self.state.lookups {
            notes.extend(self.drift_note(lookup, items));

            let mut pinned = Pinned::new(lookup, stored);
            for item in items
                .iter()
                .filter(|item| item.key.account == lookup.account)
            {
                let fields = match item.action {
                    _ if item.merge.is_on_trial() => &item.wanted,
                    Action::Keep => continue,
                    _ => &item.result,
                };
                let mut body = fields.body(&item.key.kind);
                self.state.fill_pins(&item.key, &mut body);
                pinned.set(&item.key, &body);
            }

            if let Some(versions) = pinned.disagreement() {
                notes.push(format!(
                    "The {lookup} will have several versions in force: {versions}."
                ));
            }
        }
        notes
    }

    fn drift_note(&self, lookup: &Key, items: &[Item]) -> Option<String> {
        let defined = self.project.lookups.get(&lookup.name)?;
        let file_pin = (lookup.name.as_str(), defined.version.as_str());

        let drifted = items.iter().filter(|item| {
            let is_by_hand = !item.merge.drifted.is_empty() || !item.merge.conflicting.is_empty();
            let body = self
                .project
                .resources
                .get(&item.key)
                .map(|resource| &resource.body);
            is_by_hand
                && item.key.account == lookup.account
                && body.is_some_and(|body| pins::of(body).contains(&file_pin))
        });
        let kept = drifted.flat_map(|item| pins::of_fields(&item.result));
        let (_, pushed) = kept
            .into_iter()
            .find(|pin| pin.0 == file_pin.0 && *pin != file_pin)?;

        Some(format!(
            "The {lookup} has drift: the broker has version {pushed}, which was deployed outside \
             the project, and the file {}. Update the file, remove the definition to leave the \
             lookup to `lookup push`, or let the file win with `millrace apply --overwrite {}`.",
            defined.version,
            lookup.id()
        ))
    }
}
