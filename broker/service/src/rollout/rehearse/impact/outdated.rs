//! Runs the current admission on sampled events that were published before it.
//!
//! A plan predicts what happens to new events. Those from before the admission in force may have a
//! form that no rule will meet again, and would fail for no good reason.

use std::collections::VecDeque;

use bytes::Bytes;
use millrace_model::catalog::Topic;
use millrace_model::log::query::Query;
use millrace_model::messaging::output;
use millrace_model::rollout::change::Acceptance;
use millrace_model::{Catalog, Event, Feature, Name};

use super::sample::{Sampled, StoredBy};
use crate::rollout::rehearse::rehearsal::admissions::AdmissionHistory;
use crate::rollout::rehearse::rehearsal::{Batch, Rehearsal};
use crate::{Messaging, ServiceError};

/// What the admission in force would do with an event.
pub(super) enum Today {
    Same,
    Altered(Event, Bytes),
    Refused,
}

/// Sets `stored_by` on each event of a page, from the topic's admission history.
pub(super) async fn mark(
    messaging: Messaging<'_>,
    catalog: &Catalog,
    topic: &Topic,
    page: &mut VecDeque<Sampled>,
) -> Result<(), ServiceError> {
    let in_force = topic.settings.config.stages();
    let (Some(first), Some(last)) = (page.front(), page.back()) else {
        return Ok(());
    };
    if in_force.is_empty() || !catalog.has(Feature::Changes) {
        return Ok(());
    }

    let query = Query::Acceptances {
        topic: topic.id,
        from: first.sequence,
        limit: (last.sequence + 1 - first.sequence) as u32,
    };
    let acceptances: Vec<Acceptance> = messaging.context.read(topic.group, query).await??;

    let history = AdmissionHistory::of(catalog, topic);
    for sampled in page {
        let found = acceptances.binary_search_by_key(&sampled.sequence, |it| it.sequence);
        let storing = found.ok().and_then(|at| history.storing(acceptances[at]));
        sampled.stored_by = match storing {
            Some(stages) if stages.is_empty() => StoredBy::Nothing,
            Some(stages) if stages[..] != *in_force => StoredBy::Replaced,
            _ => StoredBy::Current,
        };
    }
    Ok(())
}

/// Runs the admission of `rehearsal` on a marked event.
pub(super) async fn today(
    rehearsal: &Rehearsal,
    topic: &Name,
    sampled: &Sampled,
) -> Result<Today, ServiceError> {
    if sampled.stored_by == StoredBy::Current {
        return Ok(Today::Same);
    }

    let is_original = sampled.stored_by == StoredBy::Nothing;
    let batch = Batch::of_one(topic, &sampled.event, sampled.accepted_at);
    let altered = match rehearsal.admit(batch).await? {
        Ok(Some(altered)) => altered,
        Err(_) if is_original => return Ok(Today::Refused),
        Ok(None) | Err(_) => return Ok(Today::Same),
    };

    // The replaced admission may have done the same work. Normalizing twice does no harm, but a
    // pseudonym of a pseudonym would be further from today's events than the stored one.
    if !is_original {
        let batch = Batch::of_one(topic, &altered, sampled.accepted_at);
        let is_stable = rehearsal.admit(batch).await?.is_ok_and(|again| {
            again.is_none_or(|again| output::content(&again) == output::content(&altered))
        });
        if !is_stable {
            return Ok(Today::Same);
        }
    }

    let stored = altered.stored();
    Ok(Today::Altered(altered, stored))
}
