//! Starts the pushes that have waited for the routing of their topics.

use anyhow::Result;

use super::Run;
use crate::client::Client;
use crate::config::key::Key;
use crate::config::project::follow::State;
use crate::config::project::item::{Action, Exit, Item, PendingFeed};
use crate::failure;

impl<'r> Run<'r> {
    /// Writes the pending feeds whose topics are ready now.
    pub(super) async fn start_feeds(&mut self, client: &mut Client) -> Result<()> {
        for (item, feed) in self.pending_feeds() {
            if !feed.awaited.iter().all(|key| self.is_in_force(key)) {
                continue;
            }
            let Some(write) = &item.put else {
                continue;
            };

            match self.send_put(client, item, write).await {
                // A backlog or a deletion can still keep the old path in place.
                Err(error) if failure::has_code(&error, "topic_cycle") => continue,
                result => result?,
            }
            let is_new = item.action == Action::Create;
            self.note_done(item, if is_new { "created" } else { "changed" })?;
        }
        Ok(())
    }

    /// Writes the feeds that have waited for the deletions, and reports the others.
    pub(super) async fn finish_feeds(&mut self, client: &mut Client) -> Result<()> {
        self.start_feeds(client).await?;
        for (item, feed) in self.pending_feeds() {
            let reason = format!(
                "{} does not feed {} yet: an apply writes its push once the file's routing has \
                 replaced the old one",
                item.key, feed.topic
            );
            self.note_unfinished(Exit::Running, reason);
        }
        Ok(())
    }

    fn pending_feeds(&self) -> Vec<(&'r Item, &'r PendingFeed)> {
        let items = self.plan.items.iter();
        let feeds = items.filter_map(|item| Some((item, item.feed.as_ref()?)));
        let pending = feeds.filter(|(item, _)| self.remaining.contains(&item.key.id()));
        pending.collect()
    }

    /// Returns whether the routing in force has a resource as the file has it.
    fn is_in_force(&self, key: &Key) -> bool {
        let is_remaining = self.remaining.contains(&key.id());
        let is_missing = self.plan.items.iter().any(|item| {
            let is_unwritten = is_remaining && item.action != Action::Delete;
            item.key == *key && (is_unwritten || item.merge.is_rolled_back())
        });
        let is_on_trial = self.rollouts.iter().any(|rollout| {
            let is_member = rollout.members.iter().any(|member| member.key == *key);
            is_member && rollout.state != State::Promoted
        });
        !is_missing && !is_on_trial
    }
}
