//! The objection `mixed` for outbound links. They are no members, so the broker's verdict lacks it.

use std::collections::BTreeMap;

use super::Planner;
use super::routing::source_topic;
use super::units::changes_link;
use crate::config::fields::VERSION;
use crate::config::listing::TOPICS;
use crate::config::project::item::{Action, Exit, Item};
use crate::input::stages;

const MIXED: &str = "mixed";

impl Planner<'_> {
    fn object_to_mixture(&self, item: &mut Item, detail: &str) {
        if self.accepts(&item.key, MIXED) {
            item.notes.push(format!("{MIXED}, as accepted: {detail}"));
        } else {
            item.block(
                Exit::Unsafe,
                MIXED,
                format!("{detail}; or add `--accept {MIXED}`"),
            );
        }
    }

    /// Objects if an outbound link changes together with its topic's admission. A link is no
    /// member.
    pub(super) fn check_links(&self, items: &mut [Item]) {
        let mut had_stages = BTreeMap::new();
        for item in items
            .iter()
            .filter(|item| item.key.kind == TOPICS && item.merge.writes(VERSION))
        {
            let old = item
                .current
                .as_ref()
                .map(|current| current.fields.get(VERSION));
            had_stages.insert(
                item.key.clone(),
                old.is_some_and(|old| !stages::listed_in(old).is_empty()),
            );
        }

        for item in items.iter_mut().filter(|item| item.key.kind == "links") {
            let topic = item
                .current
                .as_ref()
                .and_then(|current| source_topic(&item.key, &current.fields));
            let Some((topic, had_stages)) =
                topic.and_then(|topic| had_stages.get_key_value(&topic))
            else {
                continue;
            };
            let steps = match item.action {
                Action::Delete if *had_stages => {
                    "first delete the link, and then change the admission"
                }
                _ if changes_link(item) => {
                    "first apply the one that removes more, and then the other"
                }
                _ => continue,
            };
            let detail =
                format!("a link cannot switch together with the admission of {topic}: {steps}");
            self.object_to_mixture(item, &detail);
        }
    }
}
