//! Maps the actions of AWS and Tencent Cloud to the actions of the broker.

use std::collections::BTreeSet;

use millrace_model::auth::access::Effect;

/// The actions of each cloud service, with their equivalents here. Names are compared without case,
/// as both clouds do.
const ACTIONS: &[(&str, &[(&str, &str)])] = &[
    (
        "sqs",
        &[
            ("AddPermission", "queue:put_policy"),
            ("CancelMessageMoveTask", "queue:redrive"),
            ("ChangeMessageVisibility", "queue:extend"),
            ("CreateQueue", "queue:put"),
            ("DeleteMessage", "queue:ack"),
            ("DeleteQueue", "queue:delete"),
            ("GetQueueAttributes", "queue:get"),
            ("GetQueueUrl", "queue:get"),
            ("ListDeadLetterSourceQueues", "queue:get"),
            ("ListMessageMoveTasks", "queue:get"),
            ("ListQueues", "queue:list"),
            ("ListQueueTags", "queue:get"),
            ("PurgeQueue", "queue:purge"),
            ("ReceiveMessage", "queue:receive"),
            ("RemovePermission", "queue:put_policy"),
            ("SendMessage", "queue:send"),
            ("SetQueueAttributes", "queue:put"),
            ("StartMessageMoveTask", "queue:redrive"),
            ("TagQueue", "queue:put"),
            ("UntagQueue", "queue:put"),
        ],
    ),
    (
        "sns",
        &[
            ("AddPermission", "topic:put_policy"),
            ("ConfirmSubscription", "subscription:put"),
            ("CreateTopic", "topic:put"),
            ("DeleteTopic", "topic:delete"),
            ("GetSubscriptionAttributes", "subscription:get"),
            ("GetTopicAttributes", "topic:get"),
            ("ListSubscriptions", "subscription:list"),
            ("ListSubscriptionsByTopic", "subscription:list"),
            ("ListTagsForResource", "topic:get"),
            ("ListTopics", "topic:list"),
            ("Publish", "topic:publish"),
            ("RemovePermission", "topic:put_policy"),
            ("SetSubscriptionAttributes", "subscription:put"),
            ("SetTopicAttributes", "topic:put"),
            ("Subscribe", "subscription:put"),
            ("TagResource", "topic:put"),
            ("Unsubscribe", "subscription:delete"),
            ("UntagResource", "topic:put"),
        ],
    ),
    (
        "cmqqueue",
        &[
            ("BatchDeleteMessage", "queue:ack"),
            ("BatchReceiveMessage", "queue:receive"),
            ("BatchSendMessage", "queue:send"),
            ("ClearQueue", "queue:purge"),
            ("CreateQueue", "queue:put"),
            ("DeleteMessage", "queue:ack"),
            ("DeleteQueue", "queue:delete"),
            ("GetQueueAttributes", "queue:get"),
            ("ListQueue", "queue:list"),
            ("ReceiveMessage", "queue:receive"),
            ("RewindQueue", "queue:redrive"),
            ("SendMessage", "queue:send"),
            ("SetQueueAttributes", "queue:put"),
        ],
    ),
    (
        "cmqtopic",
        &[
            ("BatchPublishMessage", "topic:publish"),
            ("CreateTopic", "topic:put"),
            ("DeleteTopic", "topic:delete"),
            ("GetSubscriptionAttributes", "subscription:get"),
            ("GetTopicAttributes", "topic:get"),
            ("ListSubscriptionByTopic", "subscription:list"),
            ("ListTopic", "topic:list"),
            ("PublishMessage", "topic:publish"),
            ("SetSubscriptionAttributes", "subscription:put"),
            ("SetTopicAttributes", "topic:put"),
            ("Subscribe", "subscription:put"),
            ("Unsubscribe", "subscription:delete"),
        ],
    ),
];

/// Actions of a cloud that are only a part of their action here. Allowing one must not allow the
/// whole.
const PARTS: [&str; 7] = [
    "CancelMessageMoveTask",
    "ConfirmSubscription",
    "RemovePermission",
    "TagQueue",
    "TagResource",
    "UntagQueue",
    "UntagResource",
];

/// Actions that policies of AWS name, and that no request here needs. AWS authorizes a batch by the
/// action for a single message.
const INERT: [&str; 7] = [
    "sns:getdataprotectionpolicy",
    "sns:publishbatch",
    "sns:putdataprotectionpolicy",
    "sns:receive",
    "sqs:changemessagevisibilitybatch",
    "sqs:deletemessagebatch",
    "sqs:sendmessagebatch",
];

/// Whether `text` names an action of `service` that has no effect here.
pub(super) fn is_inert(text: &str, service: &str) -> bool {
    let text = text.to_lowercase();
    let mut of_service = INERT.iter().filter(|action| action.starts_with(service));
    of_service.any(|action| is_like(&text, action))
}

/// The broker's actions that these actions of a cloud allow in full.
pub(super) fn whole_actions(texts: &[String]) -> BTreeSet<String> {
    let named = texts.iter().flat_map(|text| lookup(text).1);
    let whole = named.filter(|(name, _)| !PARTS.contains(name));
    whole.map(|(_, ours)| ours.to_owned()).collect()
}

/// Actions that no cloud can name, each after the action whose deny it would get around.
const EQUIVALENTS: [(&str, &str); 3] = [
    ("queue:ack", "queue:reject"),
    ("queue:extend", "queue:nack"),
    ("queue:receive", "queue:peek"),
];

/// The pattern after the service in `sqs:SendMessage`, `sqs:Get*` or `name/cmqqueue:SendMessage`,
/// and the rows of [`ACTIONS`] that it names.
fn lookup(text: &str) -> (String, Vec<(&'static str, &'static str)>) {
    let text = text.trim_start_matches("name/").to_lowercase();
    let (service, pattern) = text.split_once(':').unwrap_or(("*", &text));
    let services = ACTIONS.iter().filter(|(name, _)| is_like(service, name));
    let rows = services.flat_map(|(_, actions)| actions.iter().copied());
    let named = rows.filter(|(name, _)| is_like(pattern, &name.to_lowercase()));
    (pattern.to_owned(), named.collect())
}

/// The broker's actions that an action of a cloud touches; empty for one of another service.
pub(super) fn touched(text: &str) -> Vec<String> {
    let (pattern, named) = lookup(text);
    let ours = named.into_iter().map(|(_, ours)| ours);
    if pattern == "*" {
        let kinds = ours.filter_map(|ours| ours.split_once(':'));
        return kinds.map(|(kind, _)| format!("{kind}:*")).collect();
    }
    ours.map(str::to_owned).collect()
}

/// The broker's actions for those of one statement. An allow gives no more than it does in the
/// cloud, and a deny takes no less.
///
/// # Errors
/// A message that names an action which cannot be allowed alone.
pub(super) fn actions(texts: &[String], effect: Effect) -> Result<BTreeSet<String>, String> {
    if effect == Effect::Deny {
        let mut denied_actions: BTreeSet<_> = texts.iter().flat_map(|text| touched(text)).collect();
        for (denied, equivalent) in EQUIVALENTS {
            if denied_actions.contains(denied) {
                denied_actions.insert(equivalent.to_owned());
            }
        }
        return Ok(denied_actions);
    }

    let named: BTreeSet<_> = texts.iter().flat_map(|text| lookup(text).1).collect();
    let allowed = whole_actions(texts);
    // A confirmation needs its token and no right, so nothing is lost without it.
    let mut needed = named
        .iter()
        .filter(|(name, _)| *name != "ConfirmSubscription");
    match needed.find(|(_, ours)| !allowed.contains(*ours)) {
        Some((name, ours)) => Err(format!(
            "{name} is not supported on its own, because it is part of {ours}: remove it, or add \
             it to the statement that allows the other part"
        )),
        None => Ok(allowed),
    }
}

/// Whether a glob pattern with `*` and `?` matches a text, byte by byte. On a mismatch only the
/// last `*` backtracks.
pub(super) fn is_like(pattern: &str, text: &str) -> bool {
    let pattern = pattern.as_bytes();
    let text = text.as_bytes();
    let mut in_pattern = 0;
    let mut in_text = 0;
    // The position of the last `*`, and the end of the text that it covers so far.
    let mut last_star = None;

    while in_text < text.len() {
        match (pattern.get(in_pattern), last_star) {
            (Some(b'*'), _) => {
                last_star = Some((in_pattern, in_text));
                in_pattern += 1;
            }
            (Some(letter), _) if *letter == b'?' || *letter == text[in_text] => {
                in_pattern += 1;
                in_text += 1;
            }
            // Let the last `*` cover one more byte, and try again.
            (_, Some((star, covered))) => {
                last_star = Some((star, covered + 1));
                in_pattern = star + 1;
                in_text = covered + 1;
            }
            (_, None) => return false,
        }
    }
    pattern[in_pattern..].iter().all(|letter| *letter == b'*')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_stand_for_texts() {
        for (pattern, text, is_one) in [
            ("", "", true),
            ("*", "", true),
            ("a*", "abc", true),
            ("*c", "abcc", true),
            ("a*b?d", "abbcd", true),
            ("a*b?d", "abd", false),
            ("?", "", false),
            ("ab", "abc", false),
        ] {
            assert_eq!(is_like(pattern, text), is_one, "{pattern} {text}");
        }
        let stars = "*a".repeat(10_000);
        assert!(!is_like(&stars, &"a".repeat(200)));
    }
}
