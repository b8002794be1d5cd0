//! One write to a broker: how it is sent, checked in a dry run, and named in messages.

use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use hyper::Method;
use serde_json::{Value, json};

use super::difference::Difference;
use super::key::{Key, in_account};
use super::listing::{SUBSCRIPTIONS, TOPICS};
use crate::catalog::queue::feed;
use crate::client::{Client, Endpoint, HttpResponse, Payload};
use crate::input::stages;
use crate::input::values::Subscription;
use crate::{failure, output};

/// Describes a change in which no visible field differs.
pub(super) const SECRETS_CHANGE: &str = "its secrets change";

/// How long a request is repeated while its queue or topic moves to another group.
const MOVE_WAIT_MAX: Duration = Duration::from_secs(60);
const MOVE_RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A request that removes a difference between the file and the broker.
#[derive(Debug, PartialEq)]
pub(crate) struct PlannedRequest {
    pub(crate) kind: String,
    pub(crate) name: String,
    /// The account, unless it is the client's own.
    pub(super) account: Option<String>,
    pub(super) verb: Verb,
    /// The header `Millrace-Project`, in which a project records what it has applied.
    record: Option<String>,
    /// `None` for a change that only stores that record, and is not shown to the user.
    pub(super) details: Option<ChangeDetails>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Verb {
    Create(Value),
    Change(Value),
    /// The file omits settings that the resource has. Only a dry run can show whether they already
    /// have their defaults.
    Confirm(Value),
    Deploy(Value),
    Delete,
    DeleteIfEmpty,
    /// A change that the plan has refused, with its verb for messages. It is never sent.
    Refused(&'static str),
}

/// The details that are printed with a change.
#[derive(Debug, Default, PartialEq)]
pub(super) struct ChangeDetails {
    pub(super) differences: Vec<Difference>,
    pub(super) notes: Vec<String>,
    pub(super) has_new_version: bool,
}

/// The precondition of a request.
pub(super) enum Condition {
    Any,
    Absent,
    /// The resource has this entity tag.
    Version(String),
}

struct Request<'a> {
    method: Method,
    endpoint: Endpoint,
    body: Option<&'a Value>,
}

impl PlannedRequest {
    pub(super) fn new(key: &Key, verb: Verb) -> Self {
        Self {
            kind: key.kind.clone(),
            name: key.name.clone(),
            account: key.account.clone(),
            verb,
            record: None,
            details: Some(ChangeDetails::default()),
        }
    }

    pub(super) fn recording(mut self, record: String) -> Self {
        self.record = Some(record);
        self
    }

    pub(super) fn key(&self) -> Key {
        Key::new(self.account.as_deref(), &self.kind, &self.name)
    }

    fn request(&self) -> Request<'_> {
        let key = self.key();
        let (method, endpoint, body) = match (&self.verb, key.deployable(), self.config()) {
            (Verb::Deploy(body), Some(target), _) => {
                (Method::POST, target.endpoint("deployments"), Some(body))
            }
            (Verb::DeleteIfEmpty, ..) => {
                let endpoint = key.endpoint().query("if_empty", Some(true));
                (Method::DELETE, endpoint, None)
            }
            (_, _, None) => (Method::DELETE, key.endpoint(), None),
            (_, _, config) => (Method::PUT, key.endpoint(), config),
        };
        Request {
            method,
            endpoint,
            body,
        }
    }

    /// Sends the request, and waits out a move of its resource.
    pub(super) async fn send(
        &self,
        client: &mut Client,
        condition: &Condition,
    ) -> Result<HttpResponse> {
        let deadline = Instant::now() + MOVE_WAIT_MAX;
        loop {
            let result = self.send_once(client, condition).await;
            let code = result.as_ref().err().map(failure::code);
            if !matches!(code, Some("queue_moving" | "topic_moving")) || Instant::now() >= deadline
            {
                return result;
            }
            tokio::time::sleep(MOVE_RETRY_INTERVAL).await;
        }
    }

    async fn send_once(&self, client: &mut Client, condition: &Condition) -> Result<HttpResponse> {
        if self.is_refused() {
            bail!("a refused change cannot be sent");
        }

        let request = self.request();
        let mut headers = Vec::new();
        if request.body.is_some() {
            headers.push(("content-type", "application/json"));
        }
        headers.extend(
            self.record
                .as_deref()
                .map(|record| ("millrace-project", record)),
        );
        headers.extend(match condition {
            Condition::Any => None,
            Condition::Absent => Some(("if-none-match", "*")),
            Condition::Version(tag) => Some(("if-match", tag.as_str())),
        });

        let body = request.body.map_or_else(Payload::empty, Payload::json);
        let send = async |client: &mut Client| {
            client
                .send(request.method, request.endpoint, &headers, body)
                .await
        };
        in_account(client, self.account.as_ref(), send).await
    }

    /// Converts the request to an item of a dry run.
    pub(super) fn to_dry_run_item(&self) -> Value {
        let request = self.request();
        let mut item =
            json!({"method": request.method.as_str(), "path": request.endpoint.as_str()});
        if let Some(body) = request.body {
            item["body"] = body.clone();
        }
        if let Some(account) = &self.account {
            item["account"] = json!(account);
        }
        item
    }

    /// Returns whether the resource would use this plugin version, written `NAME@VERSION`.
    pub(crate) fn uses(&self, plugin: &str) -> bool {
        let mut used = self.config().into_iter().flat_map(stages::used);
        used.any(|used_plugin| used_plugin == plugin)
    }

    /// Returns whether the resource would pin this lookup, written `NAME@VERSION`.
    pub(crate) fn pins(&self, lookup: &str) -> bool {
        let mut pinned = self.config().into_iter().flat_map(stages::pinned);
        pinned.any(|pin| pin == lookup)
    }

    /// Returns the configuration to put; `None` for other requests.
    pub(super) fn config(&self) -> Option<&Value> {
        match &self.verb {
            Verb::Create(config) | Verb::Change(config) | Verb::Confirm(config) => Some(config),
            _ => None,
        }
    }

    /// Returns the topic that the queue would feed.
    pub(super) fn fed_topic(&self) -> Option<Key> {
        let name = feed::fed_topic(&self.config()?["push"])?;
        Some(Key::parse(self.account.as_deref(), TOPICS, name))
    }

    pub(super) fn is_refused(&self) -> bool {
        matches!(self.verb, Verb::Refused(_))
    }

    pub(super) fn creates(&self) -> bool {
        matches!(self.verb, Verb::Create(_))
    }

    /// Returns the existing subscription that this change updates, if that can have timers.
    pub(super) fn subscription_with_cursor(&self) -> Option<Subscription> {
        let has_cursor = self.kind == SUBSCRIPTIONS && self.config()?["run"] == "from_events";
        if !has_cursor || self.creates() {
            return None;
        }
        self.name.parse().ok()
    }

    /// Adds this change to `error` as its context.
    pub(super) fn failed(&self, error: anyhow::Error) -> anyhow::Error {
        error.context(self.to_string())
    }

    /// Returns the verb for messages.
    pub(super) fn word(&self) -> &'static str {
        match self.verb {
            Verb::Create(_) => "create",
            Verb::Change(_) => "change",
            Verb::Confirm(_) => "confirm",
            Verb::Deploy(_) => "deploy",
            Verb::Delete | Verb::DeleteIfEmpty => "delete",
            Verb::Refused(word) => word,
        }
    }
}

impl fmt::Display for PlannedRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.kind)?;
        if let Some(account) = &self.account {
            write!(f, " of account {account}")?;
        }
        write!(f, ": {} {}", self.word(), output::one_line(&self.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::scripted::{Scripted, reply};

    #[tokio::test]
    async fn a_request_is_repeated_while_its_queue_moves() {
        let moving = reply(503, r#"{"code": "queue_moving"}"#);
        let server = Scripted::start(vec![moving, reply(200, "{}")]).await;
        let mut client = Client::new(&server.url).expect("a URL");

        let deletion = PlannedRequest::new(&Key::new(None, "queues", "q"), Verb::DeleteIfEmpty);
        deletion
            .send(&mut client, &Condition::Any)
            .await
            .expect("deleted");
        assert_eq!(server.requests().len(), 2);
    }
}
