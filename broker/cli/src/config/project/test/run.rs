//! Runs the events of one test through a broker, and collects what arrives.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use hyper::Method;
use jiff::{SignedDuration, Timestamp};
use serde::Deserialize;
use serde_json::{Value, json};

use super::feeds::{Feed, Progress};
use crate::client::response::{Cursor, Obstacle, Pages, decode};
use crate::client::test_clock::TestClock;
use crate::client::{Client, Endpoint, Payload};
use crate::config::key::Key;
use crate::config::listing::SUBSCRIPTIONS;
use crate::config::project::file::{Case, Input, Message, Project};
use crate::failure::Problem;
use crate::input::values::Subscription;
use crate::output::{count, one_line};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How long asynchronous subscriptions may take for the events of a test.
const SETTLE_MAX: Duration = Duration::from_secs(120);

/// The most distinct times at which timers may fire during one wait.
const WAIT_STEPS_MAX: usize = 1_000;

#[derive(Deserialize)]
struct ParkedEvent {
    code: String,
    reason: String,
}

#[derive(Deserialize)]
struct QueueEntry {
    sequence: u64,
    event: Message,
}

#[derive(Deserialize)]
struct Timer {
    due_at: Option<String>,
}

/// The resources of a project in the temporary broker. Names in other accounts have a prefix.
pub(super) struct Fixture {
    /// The messages that have been seen in each queue. A long wait lets them expire there.
    queues: BTreeMap<String, Vec<QueueEntry>>,
    subscriptions: Vec<Subscription>,
    /// The running subscriptions that process events after the publish has returned.
    asynchronous: Vec<Subscription>,
    pub(super) feeds: Vec<Feed>,
}

impl Fixture {
    /// Lists the resources, and starts the pushes that run in this test.
    pub(super) async fn start(client: &mut Client, project: &Project, case: &Case) -> Result<Self> {
        // Upstream comes first, so that a poll meets an event on its way through several queues,
        // and a window behind a push has all its input before its timers fire.
        let mut resources = Vec::from_iter(&project.resources);
        if project
            .bodies()
            .any(|(key, body)| case.runs_push(key, body))
        {
            let reach = |key: &Key| project.reached_from(vec![key.clone()], case).len();
            resources.sort_by_cached_key(|(key, _)| Reverse(reach(key)));
        }

        let mut feeds = Vec::new();
        let mut queues = BTreeMap::new();
        let mut subscriptions = Vec::new();
        let mut asynchronous = Vec::new();
        for (key, resource) in resources {
            if key.kind == "queues" {
                queues.insert(key.full_name(), Vec::new());
                if case.runs_push(key, &resource.body) {
                    let responses = case.responses.get(key);
                    feeds.push(Feed::start(client, key, &resource.body, responses).await?);
                }
            } else if key.kind == SUBSCRIPTIONS
                && let Ok(subscription) = key.full_name().parse::<Subscription>()
            {
                if resource.body["run"] == "from_events" && resource.body["paused"] != true {
                    asynchronous.push(subscription.clone());
                }
                subscriptions.push(subscription);
            }
        }
        Ok(Self {
            queues,
            subscriptions,
            asynchronous,
            feeds,
        })
    }

    /// Lets time pass. The clock stops at each timer, so that its output gets the right time.
    pub(super) async fn wait(
        &mut self,
        client: &mut Client,
        clock: &mut TestClock,
        seconds: u32,
    ) -> Result<()> {
        if seconds == 0 {
            return Ok(());
        }
        let end = clock.now() + SignedDuration::from_secs(seconds.into());

        let mut reached = None;
        for _ in 0..=WAIT_STEPS_MAX {
            // A stopped subscription fires no timers, and `settle` reports it.
            if !self.catch_up(client, reached).await?.is_empty() {
                return Ok(());
            }
            self.collect_messages(client).await?;

            let next_timer = self.next_timer(client).await?;
            let next_stop = next_timer.map_or(end, |(due, _)| due.min(end));
            if let Some(due) = self.release_delayed(client, clock, next_stop).await? {
                reached = Some(due);
                continue;
            }
            let Some((due, subscription)) = next_timer.filter(|(due, _)| *due <= end) else {
                return clock.advance_to(end);
            };

            // An idle subscription sleeps in real time. After a pause it reads the clock again.
            set_paused(client, subscription, true).await?;
            clock.advance_to(due)?;
            set_paused(client, subscription, false).await?;
            reached = Some(due);
        }
        bail!("timers fired over {WAIT_STEPS_MAX} times in a wait of {seconds} seconds: shorten it")
    }

    /// Moves the clock to the first delayed message of a push, if that is due before `stop`.
    /// Returns its time.
    async fn release_delayed(
        &self,
        client: &mut Client,
        clock: &mut TestClock,
        stop: Timestamp,
    ) -> Result<Option<Timestamp>> {
        let mut pending = Vec::new();
        for feed in &self.feeds {
            if let Progress::Idle(Some(due)) = feed.progress(client, None).await? {
                pending.push((due, feed));
            }
        }
        let first = pending.into_iter().min_by_key(|(due, _)| *due);
        let Some((due, feed)) = first.filter(|(due, _)| *due < stop) else {
            return Ok(None);
        };

        clock.advance_to(due)?;
        feed.wake(client).await?;
        Ok(Some(due))
    }

    /// Returns the time and the subscription of the earliest pending timer.
    async fn next_timer(&self, client: &mut Client) -> Result<Option<(Timestamp, &Subscription)>> {
        let mut pending = Vec::new();
        for subscription in &self.asynchronous {
            let cursor: Cursor = client.get_as(subscription.endpoint("cursor")).await?;
            if let Some(due) = cursor
                .timers
                .and_then(|timers| parse_time(timers.next_due_at))
            {
                pending.push((due, subscription));
            }
        }
        Ok(pending.into_iter().min_by_key(|(due, _)| *due))
    }

    /// Lets the subscriptions finish, and fires the timers that are then pending. Returns the
    /// failures at which subscriptions have stopped.
    pub(super) async fn settle(
        &self,
        client: &mut Client,
        clock: &TestClock,
    ) -> Result<Vec<String>> {
        let obstacles = self.catch_up(client, None).await?;
        if !obstacles.is_empty() {
            return Ok(obstacles);
        }
        let mut last_due = None;
        for subscription in &self.asynchronous {
            last_due = last_due.max(make_timers_due(client, clock, subscription).await?);
            if !self.feeds.is_empty() {
                self.catch_up(client, last_due).await?;
            }
        }
        self.catch_up(client, last_due).await
    }

    /// Waits until no subscription or push has an event left, or a timer that is due by `due`.
    /// Returns the failures at which they have stopped.
    async fn catch_up(&self, client: &mut Client, due: Option<Timestamp>) -> Result<Vec<String>> {
        let began = Instant::now();
        let mut idle_cursors = None;
        loop {
            let mut cursors = Vec::new();
            let mut obstacles = Vec::new();
            let mut is_busy = false;
            for feed in &self.feeds {
                match feed.progress(client, due).await? {
                    Progress::Busy => is_busy = true,
                    Progress::Idle(_) => {}
                    Progress::Stuck(line) => obstacles.push(line),
                }
            }
            for subscription in &self.asynchronous {
                let cursor: Cursor = client.get_as(subscription.endpoint("cursor")).await?;
                let next_due = cursor
                    .timers
                    .and_then(|timers| parse_time(timers.next_due_at));
                let has_timer = matches!((next_due, due), (Some(next), Some(due)) if next <= due);
                match cursor.obstacle {
                    // An obstacle that names no plugin is temporary, such as a pending compilation.
                    Some(Obstacle {
                        plugin: Some(_),
                        detail,
                        ..
                    }) => {
                        obstacles
                            .push(format!("{subscription} has stopped: {}", one_line(&detail)));
                    }
                    _ => is_busy |= cursor.lag != 0 || has_timer,
                }
                cursors.push(cursor.last);
            }

            // Two polls must agree, because a subscription can feed one that was read before it.
            if !is_busy && idle_cursors.as_ref() == Some(&cursors) {
                return Ok(obstacles);
            }
            ensure!(
                began.elapsed() < SETTLE_MAX,
                "the subscriptions or pushes did not finish within {SETTLE_MAX:?}"
            );
            idle_cursors = if is_busy { None } else { Some(cursors) };
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns a line for each subscription that has parked events.
    pub(super) async fn parked(&self, client: &mut Client) -> Result<Vec<String>> {
        let mut lines = Vec::new();
        for subscription in &self.subscriptions {
            let parked = items(client, subscription.endpoint("parked")).await?;
            if let Some(first) = parked.first() {
                let ParkedEvent { code, reason } = decode(first)?;
                let events = count(parked.len() as u64, "event");
                let cause = one_line(&format!("{reason} ({code})"));
                lines.push(format!("{subscription} has parked {events}: {cause}"));
            }
        }
        Ok(lines)
    }

    async fn collect_messages(&mut self, client: &mut Client) -> Result<()> {
        for (queue, seen) in &mut self.queues {
            let entries = items(client, Endpoint::of(["v1", "queues", queue, "messages"])).await?;
            let entries: Vec<QueueEntry> = decode(&entries.into())?;

            let seen_sequences = BTreeSet::from_iter(seen.iter().map(|entry| entry.sequence));
            seen.extend(
                entries
                    .into_iter()
                    .filter(|entry| !seen_sequences.contains(&entry.sequence)),
            );
        }
        Ok(())
    }

    /// Returns the events that have arrived in each queue.
    pub(super) async fn into_messages(
        mut self,
        client: &mut Client,
    ) -> Result<BTreeMap<String, Vec<Message>>> {
        // A delayed message that a push has taken since does not count in its queue.
        for feed in &self.feeds {
            self.queues.insert(feed.queue.clone(), Vec::new());
        }
        self.collect_messages(client).await?;

        let mut messages = BTreeMap::new();
        for (queue, entries) in self.queues {
            messages.insert(
                queue,
                entries.into_iter().map(|entry| entry.event).collect(),
            );
        }
        Ok(messages)
    }
}

fn parse_time(text: Option<String>) -> Option<Timestamp> {
    text?.parse().ok()
}

/// Reads all pages of a list.
async fn items(client: &mut Client, list: Endpoint) -> Result<Vec<Value>> {
    let mut pages = Pages::new(list);
    let mut items = Vec::new();
    while let Some(page) = pages.next(client).await? {
        items.extend(page);
    }
    Ok(items)
}

/// Publishes or sends the event with this number. Returns the broker's refusal, if any.
pub(super) async fn publish(
    client: &mut Client,
    input: &Input,
    number: usize,
) -> Result<Option<Problem>> {
    let mut event =
        json!({"specversion": "1.0", "id": number.to_string(), "source": "/test", "type": "test"});
    if let Some(attributes) = event.as_object_mut() {
        attributes.extend(input.event.clone());
    }
    let endpoint = Endpoint::of(["v1", input.kind, &input.target, "messages"]);
    let headers = [("content-type", "application/cloudevents+json")];
    let request = client.send(Method::POST, endpoint, &headers, Payload::json(&event));
    match request.await {
        Ok(_) => Ok(None),
        Err(error) => error.downcast().map(Some),
    }
}

/// Moves the pending timers of a subscription to now, in their order. Returns the last due time.
async fn make_timers_due(
    client: &mut Client,
    clock: &TestClock,
    subscription: &Subscription,
) -> Result<Option<Timestamp>> {
    let cursor: Cursor = client.get_as(subscription.endpoint("cursor")).await?;
    if cursor.timers.is_none() {
        return Ok(None);
    }

    // Without the pause, a timer could fire after it was read, and would then be set again.
    set_paused(client, subscription, true).await?;
    let mut timers = items(
        client,
        subscription.endpoint("state").query("timers", Some(true)),
    )
    .await?;
    timers.sort_by_cached_key(|timer| parse_time(decode::<Timer>(timer).ok()?.due_at));

    let mut due = Timestamp::from_millisecond(clock.now().as_millisecond())?;
    for timer in &mut timers {
        due += SignedDuration::from_millis(1);
        timer["due_at"] = json!(due.to_string());
        client
            .post(subscription.endpoint("state"), &json!({ "items": [timer] }))
            .await?;
    }
    set_paused(client, subscription, false).await?;
    Ok(Some(due))
}

async fn set_paused(client: &mut Client, subscription: &Subscription, paused: bool) -> Result<()> {
    let mut config = client.get(subscription.path()).await?;
    config["paused"] = json!(paused);
    client.put(subscription.path(), &config, None).await?;
    Ok(())
}
