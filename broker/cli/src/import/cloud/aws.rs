//! ARNs and attributes that SQS and SNS share.

use serde_json::Value;

use super::findings::Findings;
use super::response::{fields, items, text};

/// The parts of `arn:PARTITION:SERVICE:REGION:ACCOUNT:NAME[:ID]`. Missing ones are empty.
pub(super) struct Arn<'a> {
    pub(super) region: &'a str,
    pub(super) account: &'a str,
    pub(super) name: &'a str,
    /// The id of a subscription to the topic `name`.
    pub(super) id: &'a str,
}

impl<'a> Arn<'a> {
    pub(super) fn parse(arn: &'a Value) -> Self {
        let mut parts = text(arn).split(':').skip(3);
        let [region, account, name, id] = std::array::from_fn(|_| parts.next().unwrap_or(""));
        Self {
            region,
            account,
            name,
            id,
        }
    }
}

/// Returns the attributes that have a value, except those with a prefix in `skipped`. Unknown
/// attributes are included, so that the broker rejects them and they appear in the findings.
pub(super) fn settings<'a>(
    attributes: &'a Value,
    skipped: &'a [&str],
) -> impl Iterator<Item = (&'a str, &'a Value)> {
    fields(attributes).filter(|(name, value)| {
        !text(value).is_empty() && !skipped.iter().any(|prefix| name.starts_with(prefix))
    })
}

/// Returns the queue in the `RedrivePolicy` of a queue or subscription.
pub(super) fn dead_letter_queue(attributes: &Value) -> Option<String> {
    let policy: Value = serde_json::from_str(text(&attributes["RedrivePolicy"])).ok()?;
    let name = Arn::parse(&policy["deadLetterTargetArn"]).name;
    (!name.is_empty()).then(|| name.to_owned())
}

/// Returns a tag's name in findings. AWS puts its own tags on many resources, so these are named
/// without the resource and are reported once.
pub(super) fn tag_name(resource: &str, key: &str) -> String {
    if key.starts_with("aws:") {
        format!("tag {key}")
    } else {
        format!("{resource}, tag {key}")
    }
}

/// Notes the attributes that the broker accepts, although they have no effect there.
pub(super) fn note_ineffective(resource: &str, attributes: &Value, findings: &mut Findings) {
    for (name, value) in settings(attributes, &[]) {
        let remedy = match (name, text(value)) {
            // The default in SQS, so one line covers all queues.
            ("SqsManagedSseEnabled", "true") => {
                findings.omit(name, "no effect; use disk encryption");
                continue;
            }
            ("KmsMasterKeyId", _) => "use disk encryption",
            ("ArchivePolicy", policy) if policy != "{}" => "set the topic's retention",
            ("TracingConfig", "Active") => "use OpenTelemetry",
            _ if name.ends_with("FeedbackRoleArn") => "use `millrace explain`",
            _ => continue,
        };
        let attribute = format!("{resource}, {name}");
        findings.omit(&attribute, format!("no effect; {remedy}"));
    }

    let policy: Value = serde_json::from_str(text(&attributes["Policy"])).unwrap_or_default();
    for statement in one_or_many(&policy["Statement"]) {
        for (kind, principals) in fields(&statement["Principal"]) {
            for name in one_or_many(principals).iter().map(text) {
                let is_other_service = kind == "Service" && !name.starts_with("sns.");
                if is_other_service || name.contains(":role/") {
                    let why = format!("the principal {name} does not exist outside AWS");
                    findings.omit(&format!("{resource}, Policy"), why);
                }
            }
        }
    }
}

fn one_or_many(value: &Value) -> &[Value] {
    if value.is_array() {
        items(value)
    } else {
        std::slice::from_ref(value)
    }
}
