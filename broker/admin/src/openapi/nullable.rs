//! Decides which properties of the document may be `null`.
//!
//! utoipa makes every `Option` nullable, but most types omit an absent value instead. So optional
//! properties lose their `null` alternative, except in the schemas of [`NULLABLE`].

use std::collections::BTreeMap;

use utoipa::openapi::schema::{SchemaType, Type};
use utoipa::openapi::{RefOr, Schema};

/// The schemas whose `Option`s may be `null`. Within these, `#[schema(nullable = false)]` excludes
/// a single field.
#[rustfmt::skip]
const NULLABLE: &[&str] = &[
    // Requests, in which a client may send `null`.
    "Backtest", "BalancingBody", "Canary", "Candidate", "Deploy", "DryRunRequest", "FilterConfig",
    "ImpactRequest", "ImportedLetter", "ImportedMessage", "ImportedParked", "KeyBody",
    "LetterConditions", "LetterRedrive", "LetterSearch", "LinkBatch", "LinkConfig", "LinkRemote",
    "NackBody", "ParkedPurgeBody", "ParkedRedriveBody", "Push", "QueueConfig", "QueueSearch",
    "ReasonBody", "ReceiveBody", "RedoBody", "RedriveBody", "RejectBody", "ReplayBody",
    "ResourcePolicyConfig", "RewindBody", "StartRedriveBody", "StoredEvents", "SubscriptionConfig",
    "TopicConfig", "TopicSearch", "TransferBody", "Trial", "TrialCase",
    "ChangeReason", "ChangeRollout", "MemberBody", "OpenChangeBody", "ChangeRedo", "ReviewRequest",
    "ReviewedMember", "RolloutOptions", "ResendRequest", "ScrubBody",
    // Responses.
    "ClusterPlan", "DiagnosisSummary", "Evidence", "Finding", "Group", "Link", "LinkBatchReceipt",
    "LinkCounters", "Me", "Member", "MoveAnswer", "MoveView", "Node", "PlannedGroup", "PlannedNode",
    "PluginOutput", "Queue", "QueueCounters", "Record", "ResourcePolicy", "Subscription", "Topic",
];

/// Removes `null` from the optional properties of all schemas that [`NULLABLE`] does not list.
pub(super) fn restrict(schemas: &mut BTreeMap<String, RefOr<Schema>>) {
    debug_assert!(NULLABLE.iter().all(|name| schemas.contains_key(*name)));
    for (name, schema) in schemas {
        if !NULLABLE.contains(&name.as_str()) {
            restrict_properties(schema);
        }
    }
}

fn restrict_properties(schema: &mut RefOr<Schema>) {
    match schema {
        RefOr::T(Schema::Object(object)) => {
            for (name, property) in &mut object.properties {
                if !object.required.contains(name) {
                    remove_null(property);
                }
                restrict_properties(property);
            }
        }
        RefOr::T(Schema::OneOf(one_of)) => one_of.items.iter_mut().for_each(restrict_properties),
        RefOr::T(Schema::AllOf(all_of)) => all_of.items.iter_mut().for_each(restrict_properties),
        _ => {}
    }
}

/// Undoes utoipa's two forms of an `Option`: `type: [T, null]`, and `oneOf: [reference, null]`.
fn remove_null(property: &mut RefOr<Schema>) {
    match property {
        RefOr::T(Schema::Object(object)) => remove_null_type(&mut object.schema_type),
        RefOr::T(Schema::Array(array)) => remove_null_type(&mut array.schema_type),
        RefOr::T(Schema::OneOf(one_of)) => {
            if let [RefOr::Ref(reference), RefOr::T(Schema::Object(other))] = &one_of.items[..]
                && other.schema_type == SchemaType::Type(Type::Null)
            {
                let mut reference = reference.clone();
                reference.default = one_of.default.take();
                *property = RefOr::Ref(reference);
            }
        }
        _ => {}
    }
}

fn remove_null_type(schema_type: &mut SchemaType) {
    if let SchemaType::Array(types) = schema_type
        && let [other, Type::Null] = &types[..]
    {
        *schema_type = SchemaType::Type(other.clone());
    }
}
