//! A key's restriction never grants a permission.

use std::sync::Arc;

use millrace_model::auth::access::{
    AccessRequest, Action, PolicyConfig, Resource, ResourcePolicyConfig,
};
use millrace_model::auth::user::{Key, KeyConfig, TeamConfig, UserConfig};
use millrace_model::base::id::{KeyId, QueueId};
use millrace_model::catalog::{Named, Queue};
use millrace_model::{
    Catalog, GroupId, Name, QueueConfig, Revision, Timestamp, Versioned, base::digest,
};
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;

use crate::auth::access::{OwnerConsent, key_is_allowed};

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

fn named<C>(text: &str, config: C) -> (Name, Arc<Named<C>>) {
    let settings = Versioned {
        version: Revision::default(),
        created_at: Timestamp::default(),
        updated_at: Timestamp::default(),
        project: None,
        config,
    };
    let name = name(text);
    (name.clone(), Arc::new(Named { name, settings }))
}

/// A catalog in which ann has the policy `own`, and that of a team, and queue `a` has one as well.
fn catalog(own: PolicyConfig, of_team: PolicyConfig, of_queue: ResourcePolicyConfig) -> Catalog {
    let mut catalog = Catalog::default();
    let (name, queue) = named("a", QueueConfig::default());
    let queue = Queue {
        partitioning: Default::default(),
        tracked_since: None,
        id: QueueId(1),
        group: GroupId::DATA,
        name: name.clone(),
        settings: queue.settings.clone(),
        moving: None,
        left: Vec::new(),
        policy: Some(named("a", of_queue).1),
        owner: None,
    };
    catalog.queues.insert(name, Arc::new(queue));
    catalog
        .policies
        .extend([named("own", own), named("other", of_team)]);
    let team = TeamConfig {
        policies: vec![self::name("other")],
    };
    catalog.teams.extend([named("shop", team)]);
    let ann = UserConfig {
        policies: vec![self::name("own")],
        teams: vec![self::name("shop")],
        ..UserConfig::default()
    };
    catalog.users.extend([named("ann", ann)]);
    catalog
}

fn key(restriction: Option<PolicyConfig>) -> Key {
    Key {
        id: KeyId(1),
        user: name("ann"),
        digest: digest::of(b""),
        created_at: Timestamp::default(),
        config: KeyConfig {
            expires_at: None,
            restriction,
            access: None,
        },
    }
}

fn any_policy() -> impl Strategy<Value = PolicyConfig> {
    let actions = select(vec!["*", "queue:*", "*:get", "queue:get", "topic:*"]);
    let resources = select(vec!["*", "queue/*", "queue/a", "queue/a*", "topic/a"]);
    let statement = (select(vec!["allow", "allow", "deny"]), actions, resources);
    let statement = statement.prop_map(|(effect, action, resource)| {
        json!({"effect": effect, "actions": [action], "resources": [resource]})
    });
    prop::collection::vec(statement, 0..4).prop_map(|statements| {
        serde_json::from_value(json!({ "statements": statements })).expect("a policy")
    })
}

fn any_resource_policy() -> impl Strategy<Value = ResourcePolicyConfig> {
    let principal = select(vec!["*", "user/ann", "team/shop", "user/bob"]);
    let action = select(vec!["*", "queue:get", "*:put"]);
    let statement = (select(vec!["allow", "allow", "deny"]), principal, action);
    let statement = statement.prop_map(|(effect, principal, action)| {
        json!({"effect": effect, "principals": [principal], "actions": [action]})
    });
    prop::collection::vec(statement, 0..3).prop_map(|statements| {
        serde_json::from_value(json!({ "statements": statements })).expect("a policy")
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5_000))]
    #[test]
    fn a_restriction_never_widens(
        own in any_policy(),
        of_team in any_policy(),
        of_queue in any_resource_policy(),
        restriction in any_policy(),
        action in select(vec![Action::List, Action::Get, Action::Put]),
        thing in select(vec![Resource::Queue("a"), Resource::Queue("ab"), Resource::Topic("a")]),
    ) {
        let catalog = catalog(own, of_team, of_queue);
        let access = AccessRequest::new(action, thing);
        let (whole, part) = (key(None), key(Some(restriction.clone())));
        let alone = millrace_model::auth::access::allows([&restriction], &access);
        let part_is_allowed = key_is_allowed(&catalog, &part, &access, OwnerConsent::Evaluate);
        let whole_is_allowed = key_is_allowed(&catalog, &whole, &access, OwnerConsent::Evaluate);
        prop_assert_eq!(part_is_allowed, whole_is_allowed && alone);
    }
}
