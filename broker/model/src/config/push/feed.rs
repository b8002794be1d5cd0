//! Pushes that feed a topic: a relay publishes each message, and a reply each response.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Push, PushFormat};
use crate::base::name::Name;
use crate::problem::Problem;

/// Begins the text of an attempt that failed because of its own message or response.
pub const UNPUBLISHABLE: &str = "the event cannot be published";

/// Begins the text of an attempt that found its topic full or unavailable.
pub const TOPIC_BLOCKED: &str = "the topic accepts no events now";

/// Where the responses of an endpoint are published.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = PushReply)]
pub struct Reply {
    /// Gets one event for each message, whose data has `request` and `response`.
    pub topic: Name,
}

impl Push {
    /// The topic to which it publishes, as a relay or with a reply.
    #[must_use]
    pub fn fed_topic(&self) -> Option<&Name> {
        let reply_topic = self.reply.as_ref().map(|reply| &reply.topic);
        self.topic.as_ref().or(reply_topic)
    }

    /// The first setting of a relay that only requests could have.
    pub(super) fn relay_problem(&self) -> Option<Problem> {
        // No `..`, so that a new setting must be listed here.
        let Self {
            url,
            topic: _,
            reply,
            format,
            max_in_flight,
            max_per_second: _,
            timeout_seconds,
            reject_statuses,
            secrets,
            signing_key,
            headers,
            ca,
            oauth,
            handshake,
            subscription_arn,
            content_type,
            paused: _,
        } = self;
        let has_secrets = secrets.as_ref().is_some_and(|keys| !keys.is_empty());
        let has_headers = headers.as_ref().is_some_and(|headers| !headers.is_empty());
        let settings = [
            ("url", !url.is_empty()),
            ("reply", reply.is_some()),
            ("format", *format != PushFormat::default()),
            ("max_in_flight", *max_in_flight != super::in_flight()),
            (
                "timeout_seconds",
                *timeout_seconds != super::timeout_seconds(),
            ),
            ("reject_statuses", !reject_statuses.is_empty()),
            ("secrets", has_secrets),
            ("signing_key", signing_key.is_some()),
            ("headers", has_headers),
            ("ca", ca.is_some()),
            ("oauth", oauth.is_some()),
            ("handshake", handshake.is_some()),
            ("subscription_arn", subscription_arn.is_some()),
            ("content_type", content_type.is_some()),
        ];

        let (field, _) = settings.into_iter().find(|(_, is_set)| *is_set)?;
        let detail = "a push with `topic` sends no requests, and takes only `max_per_second` and \
                      `paused`. To publish the responses of an endpoint, use `url` and `reply`";
        let pointer = format!("/push/{field}");
        Some(Problem::new(pointer, "conflicting_settings", detail))
    }

    pub(super) fn reply_problem(&self) -> Option<Problem> {
        self.reply.as_ref()?;
        if matches!(self.format, PushFormat::Binary | PushFormat::Structured) {
            return None;
        }

        let detail = "a push with `reply` needs the format `binary` or `structured`, in which each \
                      message has a response of its own";
        Some(Problem::new("/push/format", "conflicting_settings", detail))
    }

    /// Identifies which responses are published, and where. An endpoint can echo credentials, or
    /// answer other questions at another path, so stored credentials serve only this one use.
    pub(super) fn response_reader(&self) -> Option<String> {
        let topic = &self.reply.as_ref()?.topic;
        // Credentials are sealed with the account's own names, and opened with full ones.
        let topic = topic.short(topic.account().unwrap_or_default());
        Some(format!(" reply {} {topic}", self.url))
    }

    /// The problem of signing keys that were stored for another use than this reply.
    pub(super) fn inherited_secrets_problem(&self, before: Option<&Self>) -> Option<Problem> {
        let before = before?;
        let inherits = self.secrets.is_none() && before.secrets.is_some();
        if !inherits || self.reply.is_none() || self.response_reader() == before.response_reader() {
            return None;
        }

        let detail = "the stored keys are for another `reply` or its URL: provide them again, or \
                      remove them with `[]`";
        Some(Problem::new("/push/secrets", "invalid_value", detail))
    }
}
