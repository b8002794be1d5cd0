//! `POST /v1/topics/{topic}/search` and `/v1/queues/{queue}/search`.

use millrace_gateway::http::call::Call;
use millrace_gateway::http::json;
use millrace_gateway::{PeekedMessage, peeked_message};
use millrace_model::limit::PAGE_ITEMS_DEFAULT;
use millrace_model::messaging::dead_letter::DeadLetterReason;
use millrace_service::{LetterSelection, ScanPosition, ScanProgress};
use serde::{Deserialize, Deserializer, Serialize, de};
use utoipa::ToSchema;

use super::events::{self, EventView};
use crate::api::reply::Reply;

/// Declares a body with the fields of a search, since `flatten` would accept unknown fields.
macro_rules! search_body {
    ($(#[$about:meta])* $name:ident { $($own:tt)* }) => {
        $(#[$about])*
        #[derive(Deserialize, ToSchema)]
        #[serde(deny_unknown_fields)]
        pub(crate) struct $name {
            /// Only events that match this filter, as in a subscription.
            filter: Option<millrace_model::filter::FilterConfig>,
            /// Only events that entered the topic or queue at this time or later.
            #[serde(default, with = "millrace_model::time::text::optional")]
            #[schema(value_type = Option<String>, format = DateTime, nullable = false)]
            from_time: Option<millrace_model::Timestamp>,
            /// Only those that entered before this time.
            #[serde(default, with = "millrace_model::time::text::optional")]
            #[schema(value_type = Option<String>, format = DateTime, nullable = false)]
            to_time: Option<millrace_model::Timestamp>,
            /// The `next` of the previous response. Keep the other fields as they were.
            #[serde(default, deserialize_with = "super::search::position")]
            #[schema(value_type = Option<String>, pattern = "^[0-9]+-[0-9]+$")]
            after: Option<millrace_service::ScanPosition>,
            $($own)*
        }

        impl $name {
            fn search(&mut self) -> millrace_service::Search {
                millrace_service::Search {
                    filter: self.filter.take(),
                    from_time: self.from_time,
                    to_time: self.to_time,
                    after: self.after,
                }
            }
        }
    };
}
pub(super) use search_body;

pub(super) fn position<'de, D: Deserializer<'de>>(
    reader: D,
) -> Result<Option<ScanPosition>, D::Error> {
    let invalid = || de::Error::custom("must be the `next` of the previous response");
    Option::<String>::deserialize(reader)?
        .map(|text| ScanPosition::parse(&text).ok_or_else(invalid))
        .transpose()
}

search_body! {
    /// A search of retained events.
    TopicSearch {
        /// Maximum number of matches. Default: 100.
        #[schema(minimum = 1, maximum = 1_000)]
        #[serde(default, deserialize_with = "millrace_model::whole::optional")]
        limit: Option<u32>,
    }
}

search_body! {
    /// A search of a queue's messages.
    QueueSearch {
        /// Only these dead letters.
        dead_letter: Option<LetterConditions>,
        /// Maximum number of matches. Default: 100.
        #[schema(minimum = 1, maximum = 1_000)]
        #[serde(default, deserialize_with = "millrace_model::whole::optional")]
        limit: Option<u32>,
    }
}

/// Conditions on dead letters, all of which must hold.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LetterConditions {
    /// The source queue.
    queue: Option<String>,
    /// Why they became dead letters.
    reason: Option<DeadLetterReason>,
    /// The exact text of the rejection; empty for those without one.
    detail: Option<String>,
    /// Their sequences in the dead-letter queue.
    #[schema(min_items = 1, max_items = 1_000)]
    #[serde(default, deserialize_with = "millrace_model::whole::list")]
    sequences: Option<Vec<u64>>,
    /// The highest sequence. Pass a count's `last_sequence` to exclude later arrivals.
    #[serde(default, deserialize_with = "millrace_model::whole::optional")]
    to_sequence: Option<u64>,
}

impl From<LetterConditions> for LetterSelection {
    fn from(it: LetterConditions) -> Self {
        Self {
            source: it.queue,
            reason: it.reason,
            detail: it.detail,
            sequences: it.sequences.map(FromIterator::from_iter),
            to_sequence: it.to_sequence,
        }
    }
}

/// How far a request has advanced a scan.
#[derive(Serialize, ToSchema)]
pub(crate) struct ScanView {
    /// Number of events that this request examined.
    scanned: u64,
    /// Number of those for which the filter exceeded its work limit. They do not match.
    undecided: u64,
    /// About how many events are left.
    remaining: u64,
    /// Pass it as `after` to continue, even if nothing has matched. Absent at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    /// Number of dead letters that the reason `rejected` left out: pushes that ran out of attempts,
    /// which have the reason `receives`. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    exhausted_pushes: Option<u64>,
    /// How to select those.
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
}

impl From<ScanProgress> for ScanView {
    fn from(progress: ScanProgress) -> Self {
        let exhausted_pushes = Some(progress.exhausted_pushes).filter(|count| *count > 0);
        let note = exhausted_pushes.map(|count| {
            format!(
                "pushes that ran out of attempts were left out ({count}): select them with the \
                 reason `receives`"
            )
        });
        Self {
            scanned: progress.scanned,
            undecided: progress.undecided,
            remaining: progress.remaining,
            next: progress.next.map(|position| position.to_string()),
            exhausted_pushes,
            note,
        }
    }
}

/// Retained events that match a search.
#[derive(Serialize, ToSchema)]
pub(crate) struct FoundEvents<'a> {
    /// The matches, oldest first.
    items: Vec<EventView<'a>>,
    #[serde(flatten)]
    scan: ScanView,
}

/// Messages that match a search.
#[derive(Serialize, ToSchema)]
pub(crate) struct FoundMessages<'a> {
    /// The matches, by sequence.
    items: Vec<PeekedMessage<'a>>,
    #[serde(flatten)]
    scan: ScanView,
}

pub(crate) async fn topic(mut call: Call) -> Reply {
    let mut body: TopicSearch = json::body(&mut call).await?;
    let search = body.search();
    let limit = body.limit.unwrap_or(PAGE_ITEMS_DEFAULT);
    let (listed, progress) = call
        .service()
        .messaging()
        .search_topic(call.principal, call.param("topic"), search, limit)
        .await?;

    let items = listed
        .items
        .iter()
        .map(events::show_one)
        .collect::<Result<_, _>>()?;
    let scan = progress.into();
    let text = json::text(&FoundEvents { items, scan }, listed.bytes);
    Ok(json::charged(listed.charge, text))
}

pub(crate) async fn queue(mut call: Call) -> Reply {
    let mut body: QueueSearch = json::body(&mut call).await?;
    let search = body.search();
    let limit = body.limit.unwrap_or(PAGE_ITEMS_DEFAULT);
    let letters = body.dead_letter.map(Into::into);
    let (listed, progress) = call
        .service()
        .messaging()
        .search_queue(call.principal, call.param("queue"), search, letters, limit)
        .await?;

    let items = listed
        .items
        .iter()
        .map(|(entry, event)| peeked_message(entry, event))
        .collect::<Result<_, _>>()?;
    let scan = progress.into();
    let text = json::text(&FoundMessages { items, scan }, listed.bytes);
    Ok(json::charged(listed.charge, text))
}
