//! Tag filters: any tag in common with the event.

use crate::event::{Attribute, Event};
use crate::filter::{Budget, Exhausted, check_terms};
use crate::problem::Problem;

/// The tags of a filter, sorted.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Tags(Vec<Box<str>>);

impl Tags {
    pub(super) fn compile(tags: &[String], problems: &mut Vec<Problem>) -> Self {
        check_terms(tags, "/filter/tags", check_tag, problems);
        let mut tags: Vec<Box<str>> = tags.iter().map(|tag| tag.as_str().into()).collect();
        tags.sort_unstable();
        Self(tags)
    }

    /// Whether one of the event's `tags` (separated by commas, white space around them ignored,
    /// case kept) is a tag of the filter. An untagged event has none.
    pub(super) fn matches(&self, event: &Event, budget: &mut Budget) -> Result<bool, Exhausted> {
        let Some(tags) = event.extension("tags").map(Attribute::text) else {
            return Ok(false);
        };
        budget.spend(2 * tags.len())?;
        Ok(tags.split(',').any(|tag| self.has(tag.trim())))
    }

    /// The tags.
    pub(super) fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|tag| &**tag)
    }

    fn has(&self, tag: &str) -> bool {
        self.0
            .binary_search_by(|candidate| (**candidate).cmp(tag))
            .is_ok()
    }
}

/// Rejects a tag that no event could have.
fn check_tag(tag: &str) -> Result<(), String> {
    if tag.contains(',') || tag.trim() != tag || tag.chars().any(char::is_control) {
        return Err(
            "must not contain commas, control characters, or leading or trailing white space"
                .into(),
        );
    }
    Ok(())
}
