//! Plugins that admit events to a topic.

use millrace_model::router::{Admitted, PlanError, Rejection};
use millrace_model::{Event, Problem, Router};
use serde_json::json;

use crate::support::{World, event, events, fixture, guest};

async fn admit(world: &World, events: Vec<Event>) -> Result<Vec<Admitted>, PlanError> {
    world
        .host
        .admit(world.request("orders", events), None)
        .await
}

#[tokio::test]
async fn each_event_is_taken_in_changed_or_refused_and_a_trap_refuses_its_own() {
    let mut world = World::new();
    world.push("gate", fixture("gate")).await;
    world.admit("orders", &json!({"name": "gate", "version": "1"}));
    let batch = events(&["as it is", "change", "refuse", "trap", "as it is"]);
    let [same, changed, refused, failed, last] =
        <[_; 5]>::try_from(admit(&world, batch).await.unwrap()).unwrap();
    assert!(matches!((same, last), (Ok(None), Ok(None))));
    let changed = changed.unwrap().expect("another form");
    assert_eq!((&*changed.id, &*changed.kind), ("1", "change"));
    assert_eq!(changed.data.bytes(), r#"{"n":1}"#);
    let why = Problem::new("/data/total", "no_total", "Sorry.");
    assert_eq!(refused.unwrap_err(), Rejection::ByAdmission(why));
    assert!(
        matches!(&failed, Err(Rejection::AdmissionFailed { code, .. }) if code == "plugin_trap"),
        "{failed:?}"
    );
    let counted = "{plugin=\"gate@1\",topic=\"orders\",subscription=\"(admission)\"";
    assert!(world.metrics().contains(counted), "{}", world.metrics());
}

#[tokio::test]
async fn whatever_is_no_clear_yes_admits_nothing() {
    let mut world = World::new();
    world.push("moody", fixture("moody")).await;
    world.admit("orders", &json!({"name": "moody", "version": "1"}));
    let routed = admit(&world, events(&["a router"]))
        .await
        .unwrap()
        .remove(0);
    assert!(
        matches!(&routed, Err(Rejection::AdmissionFailed { code, .. }) if code == "plugin_contract"),
        "{routed:?}"
    );
    world.admit("orders", &json!({"name": "nobody", "version": "1"}));
    let missing = admit(&world, events(&["a router"])).await;
    assert!(
        matches!(missing, Err(PlanError::Unavailable(_))),
        "{missing:?}"
    );
}

#[tokio::test]
async fn the_filler_gives_events_the_attributes_that_their_data_has() {
    let mut world = World::new();
    world.push("filler", guest("attribute-filler")).await;
    let config = json!({"attributes": {"partitionkey": "/customer"}});
    world.admit(
        "orders",
        &json!({"name": "filler", "version": "1", "config": config}),
    );
    let batch = vec![
        event("x", &json!({"customer": 7})),
        event("x", &json!({"customer": null})),
    ];
    let mut admitted = admit(&world, batch).await.unwrap();
    let refused = admitted.pop().unwrap().unwrap_err();
    assert!(
        matches!(&refused, Rejection::ByAdmission(why) if why.pointer == "/data/customer"),
        "{refused:?}"
    );
    let filled = admitted.pop().unwrap().unwrap().expect("another form");
    assert_eq!(filled.partition_key().as_deref(), Some("7"));
}
