//! Reads and edits the state of a stateful plugin.

use millrace_model::jobs::cursor::Cursor;
use millrace_model::log::command::SetState;
use millrace_model::messaging::state::{Entry, Size, StateSelection, Write};
use millrace_model::{Query, limit, messaging::state};

use crate::auth::access::{Action, Resource};
use crate::base::lookup;
use crate::messaging::plugin_state::check_not_migrating;
use crate::{Charge, Jobs, Principal, ServiceError};

/// About how many bytes of values end a page.
const PAGE_BYTES: usize = 3 * 1024 * 1024;

/// Some of what a plugin remembers.
#[derive(Debug)]
pub struct StatePage {
    /// Keys with their values, in order.
    pub entries: Vec<Entry>,
    /// Where to go on, if there may be more.
    pub next: Option<String>,
    /// How much there is in all.
    pub size: Size,
    /// Bytes of the entries.
    pub bytes: usize,
    /// The room of the answer.
    pub charge: Charge,
}

impl Jobs<'_> {
    /// Shows what the plugin of a subscription remembers.
    ///
    /// # Errors
    /// As [`Self::cursor`], and `overloaded`.
    pub async fn state(
        self,
        principal: Principal,
        (topic, name): (&str, &str),
        wanted: StateSelection,
    ) -> Result<StatePage, ServiceError> {
        let resource = Resource::Subscription(topic, name);
        self.auth()
            .authorize(principal, Action::Peek, resource)
            .await?;
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
        super::check_run(found)?;
        let (cursor, _) = self
            .messaging()
            .cursor_of(route.topic.group, found.id)
            .await??;
        let most = match &wanted {
            StateSelection::Keys(_) => usize::MAX,
            StateSelection::Prefix { limit, .. } => *limit as usize,
        };
        let question = Query::State {
            subscription: found.id,
            step: None,
            of_next: false,
            wanted,
        };
        let entries = self.context.read(route.topic.group, question);
        let entries: Vec<state::Entry> = entries.await??;
        let bytes = entries
            .iter()
            .map(|(key, value)| key.len() + value.bytes.len());
        let bytes = bytes.sum();
        let is_cut = entries.len() >= most || bytes >= PAGE_BYTES;
        let last = entries.last().filter(|_| is_cut);
        Ok(StatePage {
            next: last.map(|(key, _)| key.clone()),
            size: cursor.state,
            bytes,
            charge: self.context.charge(bytes).await?,
            entries,
        })
    }

    /// Sets what the plugin of a subscription remembers: these keys, in place of all others if it
    /// `clears`.
    ///
    /// # Errors
    /// As [`Self::cursor`]; `out_of_range`, `limit_reached`, or `deployment_open` while another
    /// version migrates the state.
    pub async fn set_state(
        self,
        principal: Principal,
        (topic, name): (&str, &str),
        (clears, writes): (bool, Vec<Write>),
    ) -> Result<Cursor, ServiceError> {
        let resource = Resource::Subscription(topic, name);
        self.auth()
            .authorize(principal, Action::Put, resource)
            .await?;
        let most = limit::PAGE_ITEMS_MAX.into();
        ServiceError::check_range("/items", writes.len() as u64, 0, most)?;
        for (at, Write { key, value }) in writes.iter().enumerate() {
            let (place, most) = (format!("/items/{at}/key"), limit::STATE_KEY_BYTES_MAX);
            ServiceError::check_range(&place, key.len() as u64, 1, most as u64)?;
            let bytes = value.as_ref().map_or(0, |value| value.bytes.len());
            let (place, most) = (format!("/items/{at}/value"), limit::STATE_VALUE_BYTES_MAX);
            ServiceError::check_range(&place, bytes as u64, 0, most as u64)?;
        }
        let catalog = self.context.fresh_for_topic(topic).await?;
        let (route, found) = lookup::subscription(&catalog, topic, name)?;
        super::check_run(found)?;
        check_not_migrating(&found.settings.config)?;
        self.auth().audit(principal, Action::Put, resource).await?;
        let set = SetState {
            subscription: found.id,
            clears,
            writes,
        };
        let changed = self.change(self.context.topic_target(&route.topic, None), set);
        changed.await?.first()
    }
}
