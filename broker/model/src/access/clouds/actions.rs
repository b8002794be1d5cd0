//! Maps the actions of AWS and Tencent Cloud to the actions of the broker.

/// Actions of the other service, each with the actions here that say the same. Names are compared
/// without case, as both clouds do.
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

/// The broker's actions for `sqs:SendMessage`, `sqs:Get*` or `name/cmqqueue:SendMessage`; empty for
/// an action of another service.
pub(super) fn actions(text: &str) -> Vec<String> {
    let text = text.trim_start_matches("name/").to_lowercase();
    let (service, pattern) = text.split_once(':').unwrap_or(("*", &text));
    let services = ACTIONS.iter().filter(|(name, _)| is_like(service, name));
    let known = services.flat_map(|(_, actions)| actions.iter());
    if pattern == "*" {
        let kinds = known.filter_map(|(_, ours)| ours.split_once(':'));
        return kinds.map(|(kind, _)| format!("{kind}:*")).collect();
    }
    let named = known.filter(|(name, _)| is_like(pattern, &name.to_lowercase()));
    named.map(|(_, ours)| (*ours).to_owned()).collect()
}

/// Whether a glob pattern with `*` and `?` matches a text, byte by byte. On a mismatch only the
/// last `*` backtracks.
pub(super) fn is_like(pattern: &str, text: &str) -> bool {
    let (pattern, text) = (pattern.as_bytes(), text.as_bytes());
    let (mut at, mut read, mut star) = (0, 0, None);
    while read < text.len() {
        match (pattern.get(at), star) {
            (Some(b'*'), _) => {
                star = Some((at, read));
                at += 1;
            }
            (Some(letter), _) if *letter == b'?' || *letter == text[read] => {
                (at, read) = (at + 1, read + 1);
            }
            (_, Some((of, from))) => {
                star = Some((of, from + 1));
                (at, read) = (of + 1, from + 1);
            }
            (_, None) => return false,
        }
    }
    pattern[at..].iter().all(|letter| *letter == b'*')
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
