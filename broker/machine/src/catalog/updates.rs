//! News: what each data group has to adopt, kept until all of them did.

use millrace_model::base::row;
use millrace_model::log::command::{Adopt, Change};
use millrace_model::{Fault, GroupId, Outcome, Revision, Tables, limit};
use serde::{Deserialize, Serialize};

use super::Changing;
use crate::group::State;
use crate::storage::keys;
use crate::storage::scan::{damaged, each_row};

/// The row of one change that a group must know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct News {
    pub(super) group: GroupId,
    pub(super) change: Change,
}

/// What a data group at the revision `after` must adopt to stand where the catalog stands, or
/// nearer to it: once it is [`limit::NEWS_BYTES_MAX`], the rest is left to the next news.
pub(crate) fn news(
    tables: &dyn Tables,
    state: &State,
    after: Revision,
    group: GroupId,
) -> Result<Adopt, Fault> {
    let (mut changes, mut bytes) = (Vec::new(), 0);
    let mut revision = state.revision;
    let from = keys::news(Revision(after.0.saturating_add(1)), 0);
    each_row(tables, &from, &keys::all(keys::NEWS).1, |key, value| {
        let of = keys::news_revision(key).ok_or_else(|| damaged("news"))?;
        if of > revision {
            return Ok(());
        }
        let news: News = row::decode_json("news", value)?;
        if news.group == group {
            changes.push(news.change);
            bytes += value.len();
        }
        if bytes >= limit::NEWS_BYTES_MAX {
            // All changes of one revision go together.
            revision = of;
        }
        Ok(())
    })?;
    Ok(Adopt {
        revision,
        after,
        changes,
    })
}

impl Changing<'_> {
    /// Drops the news up to a revision.
    pub(super) fn forget(&mut self, upto: Revision) -> Result<Outcome, Fault> {
        let mut old = Vec::new();
        let until = keys::news(Revision(upto.0.saturating_add(1)), 0);
        let from = keys::news(*self.news_from, 0);
        *self.news_from = upto.min(self.state.revision).max(*self.news_from);
        each_row(self.tables, &from, &until, |key, _| {
            old.push(key.to_vec());
            Ok(())
        })?;
        old.iter().for_each(|key| self.tables.remove(key));
        Ok(Outcome::Deleted)
    }
}
