//! `millrace find`: searches all topics for events, and shows where each one went.

mod linked;

use std::collections::BTreeSet;
use std::fmt;

use anyhow::{Result, anyhow};
use clap::{ArgGroup, Args};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::search::{Conditions, Scan};
use crate::client::response::{Coverage, PAGE_ITEMS, Pages, decode};
use crate::client::{Client, ClientArgs, Endpoint};
use crate::failure::{self, Problem, Verdict};
use crate::observe::explain::{self, Detail};
use crate::output::{self, Output, Verbatim};
use crate::resource::Fields;
use linked::{Link, Trail};

/// The attributes that `TEXT` is compared with.
const ATTRIBUTES: [&str; 4] = ["id", "subject", "partitionkey", "routingkey"];

/// The search of one topic ends after this many matches, each of which is downloaded.
const MATCHES_MAX: u64 = 10_000;

/// The exit code if nothing matches.
const NOT_FOUND: u8 = 1;

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("wanted").required(true).args(["text", "policy", "tags", "keys"])))]
pub struct FindArgs {
    /// The whole ID, subject, partitionkey or routingkey of the events
    #[arg(conflicts_with = "scope")]
    text: Option<String>,
    #[command(flatten)]
    conditions: Conditions,
    /// Search only these topics [default: all]
    #[arg(long, value_name = "TOPIC,…", value_delimiter = ',')]
    topic: Vec<String>,
    /// Show this many of the newest matches, up to 1000; Ctrl-C stops the search and shows those
    /// found
    #[arg(long, value_name = "N", default_value_t = 20)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=1_000))]
    limit: u16,
    #[command(flatten)]
    detail: Detail,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Deserialize)]
struct Topic {
    name: String,
    retention_bytes: Option<u64>,
}

#[derive(Deserialize)]
struct RetainedEvent {
    sequence: u64,
    accepted_at: String,
}

/// Sorts by the time of acceptance.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Match {
    accepted_at: Timestamp,
    position: Position,
}

/// Identifies a retained event.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Position {
    topic: String,
    sequence: u64,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "number {} of {}", self.sequence, self.topic)
    }
}

/// A topic that was not searched to its end.
#[derive(Serialize)]
struct Unsearched {
    topic: String,
    reason: String,
}

/// The result of the search so far.
#[derive(Default)]
struct Found {
    /// The newest matches, newest first.
    newest: Vec<Match>,
    matches: u64,
    searched_topics: u64,
    unsearched: Vec<Unsearched>,
}

/// The output as JSON.
#[derive(Serialize)]
struct Report<'a> {
    items: &'a [&'a Verbatim],
    matches: u64,
    searched_topics: u64,
    unsearched: &'a [Unsearched],
    /// The events that are shown only because of `links`.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    linked: &'a [&'a Verbatim],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    links: &'a [Link],
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    unfollowed: &'a BTreeSet<String>,
}

impl FindArgs {
    pub(crate) async fn run(self) -> Result<()> {
        let (mut client, out) = self.client.open()?;
        let topics = self.topics(&mut client).await?;

        let mut found = Found::default();
        let mut is_interrupted = false;
        let mut remaining = topics.into_iter();
        while let Some(topic) = remaining.next() {
            let searched = tokio::select! {
                searched = self.search(&mut client, &topic, &mut found) => searched,
                _ = tokio::signal::ctrl_c() => {
                    for topic in [topic].into_iter().chain(remaining) {
                        found.skip(topic, "the search was interrupted".to_owned());
                    }
                    is_interrupted = true;
                    break;
                }
            };
            match searched {
                Ok(()) => found.searched_topics += 1,
                // Every topic would refuse the same filter or time.
                Err(error) if is_invalid_search(&error) => return Err(error),
                Err(error) => found.skip(topic, format!("{error:#}")),
            }
        }

        let mut trail = Trail::default();
        for event in &found.newest {
            trail.add(&mut client, event.position.clone()).await;
        }
        if !is_interrupted {
            is_interrupted = tokio::select! {
                () = trail.follow(&mut client) => false,
                _ = tokio::signal::ctrl_c() => true,
            };
        }
        if is_interrupted {
            trail
                .unfollowed
                .insert("the search was interrupted".to_owned());
        }

        found.print(&trail, out, self.detail)?;
        if found.matches == 0 {
            return Err(Verdict::new(NOT_FOUND, found.nothing()).into());
        }
        Ok(())
    }

    async fn topics(&self, client: &mut Client) -> Result<Vec<Topic>> {
        let named = self.topic.iter().map(|name| Topic {
            name: name.clone(),
            retention_bytes: None,
        });
        let mut topics = Vec::from_iter(named);
        if !topics.is_empty() {
            return Ok(topics);
        }

        let advice = "Without the right to list all topics, name them with --topic.";
        let with_advice = |error| failure::with_advice(error, "forbidden", advice);
        let mut pages = Pages::covering(Endpoint::of(["v1", "topics"]), Coverage::Visible);
        while let Some(page) = pages.next(client).await.map_err(with_advice)? {
            for topic in &page {
                topics.push(decode(topic)?);
            }
        }

        if pages.is_partial() {
            failure::note("searching only the topics that you may list");
        }
        Ok(topics)
    }

    /// Adds the matches of one topic. Fails unless the whole topic was searched.
    async fn search(&self, client: &mut Client, topic: &Topic, found: &mut Found) -> Result<()> {
        if topic.retention_bytes == Some(0) {
            return Err(anyhow!("it retains no events"));
        }

        let endpoint = Endpoint::of(["v1", "topics", &topic.name, "search"]);
        let mut scan = Scan::new(endpoint, None, "searching");
        let matches_before = found.matches;
        while let Some(page) = scan.next(client, self.request()).await? {
            for item in page.into_items("items") {
                let event: RetainedEvent = decode(&item.view())?;
                found.matches += 1;
                found.newest.push(Match {
                    accepted_at: event.accepted_at.parse()?,
                    position: Position {
                        topic: topic.name.clone(),
                        sequence: event.sequence,
                    },
                });
            }
            found.newest.sort_by(|one, other| other.cmp(one));
            found.newest.dedup();
            found.newest.truncate(self.limit.into());

            if found.matches - matches_before >= MATCHES_MAX && !scan.has_ended() {
                return Err(anyhow!(
                    "the search ended at its {MATCHES_MAX} oldest matches: add --from-time"
                ));
            }
        }
        Ok(())
    }

    fn request(&self) -> Fields {
        let filter = filter_for(self.text.as_slice());
        self.conditions
            .fields()
            .with("filter", filter)
            .with("limit", Some(PAGE_ITEMS))
    }
}

/// Builds the filter for each `TEXT`, if there is one. A consumer sees the id
/// `ID#TOPIC/SUBSCRIPTION/N` if the event was split or delivered again, but the topic has only `ID`.
pub(super) fn filter_for(texts: &[String]) -> Option<Value> {
    if texts.is_empty() {
        return None;
    }

    let mut original_ids = Vec::new();
    for text in texts {
        for (at, _) in text.match_indices('#') {
            if text[at..].contains('/') && at > 0 {
                original_ids.push(&text[..at]);
            }
        }
    }

    let mut alternatives = Vec::from_iter(ATTRIBUTES.map(|name| json!({ name: texts })));
    if !original_ids.is_empty() {
        alternatives.push(json!({"id": original_ids}));
    }
    Some(json!({"match": {"$or": alternatives}}))
}

fn is_invalid_search(error: &anyhow::Error) -> bool {
    let problem = error.downcast_ref::<Problem>();
    problem.is_some_and(|problem| matches!(problem.status, 400 | 401 | 422))
}

impl Found {
    fn skip(&mut self, topic: Topic, reason: String) {
        self.unsearched.push(Unsearched {
            topic: topic.name,
            reason,
        });
    }

    fn print(&self, trail: &Trail, out: Output, detail: Detail) -> Result<()> {
        let explanations = Vec::from_iter(trail.events.iter().map(|(_, explanation)| explanation));
        let (items, linked) = explanations.split_at(self.newest.len());
        if out.is_json() {
            return output::write_json(&Report {
                items,
                matches: self.matches,
                searched_topics: self.searched_topics,
                unsearched: &self.unsearched,
                linked,
                links: &trail.links,
                unfollowed: &trail.unfollowed,
            });
        }

        let mut footnotes = BTreeSet::new();
        for (event, explanation) in &trail.events {
            footnotes.extend(print_event(out, event, &explanation.view(), detail)?);
            for line in trail.lines(event) {
                out.done(&line, &Value::Null)?;
            }
            output::write(b"\n")?;
        }

        for footnote in footnotes {
            out.done(footnote, &Value::Null)?;
        }
        if self.matches > 0 {
            out.done(&self.summary(), &Value::Null)?;
        }
        if !linked.is_empty() {
            let events = output::count(linked.len() as u64, "linked event");
            out.done(&format!("also shown: {events}"), &Value::Null)?;
        }
        for reason in &trail.unfollowed {
            let line = format!("events that pushes have linked may be missing: {reason}");
            failure::note(&output::one_line(&line));
        }
        for Unsearched { topic, reason } in &self.unsearched {
            let line = format!("topic {topic} was not searched fully: {reason}");
            out.done(&output::one_line(&line), &Value::Null)?;
        }
        Ok(())
    }

    fn summary(&self) -> String {
        let events = output::count(self.matches, "event");
        let topics = output::count(self.searched_topics, "topic");
        let shown = self.newest.len() as u64;
        if shown < self.matches {
            format!("found {events}, searched {topics}; these are the newest {shown}: see --limit")
        } else {
            format!("found {events}, searched {topics}")
        }
    }

    fn nothing(&self) -> String {
        format!(
            "no retained event matches in {}. Only the topic that an event was published to retains \
             it, as it was then. `millrace queue search` finds events that a plugin has changed, \
             or that were sent directly to a queue",
            output::count(self.searched_topics, "searched topic")
        )
    }
}

/// Returns the explanation of an event with its `topic`, or an object with the `error`.
async fn explanation_of(client: &mut Client, event: &Position) -> Verbatim {
    let endpoint = explain::endpoint(&event.topic, event.sequence);
    let mut explanation = client.get_events(endpoint).await.unwrap_or_else(|error| {
        let members = [
            ("sequence", json!(event.sequence)),
            ("error", json!(format!("{error:#}"))),
        ];
        Verbatim::Object(
            members
                .map(|(name, value)| (name.to_owned(), Verbatim::Other(value)))
                .into(),
        )
    });

    if let Verbatim::Object(members) = &mut explanation {
        members.insert("topic".to_owned(), Verbatim::Other(json!(event.topic)));
    }
    explanation
}

/// Returns the footnotes that the event's table needs.
fn print_event(
    out: Output,
    event: &Position,
    explanation: &Value,
    detail: Detail,
) -> Result<Vec<&'static str>> {
    let Position { topic, sequence } = event;
    let mut footnotes = Vec::new();
    if let Some(error) = explanation["error"].as_str() {
        let line = format!("event number {sequence} of {topic} cannot be explained: {error}");
        out.done(&output::one_line(&line), &Value::Null)?;
    } else {
        let explanation: explain::Explanation = decode(explanation)?;
        explain::print_explanation(out, (topic, *sequence), &explanation, detail)?;
        footnotes = explanation.footnotes();
    }
    Ok(footnotes)
}
