//! The exact score of a trial on three nodes. A publish that is retried after an election is
//! compared again, so this test needs an idle machine.

use millrace_tests::scene::{gate_text, topic, upload_version};
use millrace_tests::{Client, Cluster};
use serde_json::json;

use crate::alone;

const DEPLOYMENTS: &str = "/v1/topics/t/admission/deployments";

#[test]
fn the_guard_sums_the_scores_of_all_nodes() {
    let _alone = alone();
    let cluster = Cluster::start(3);
    let client = cluster.client(1);
    let refuses_orders = wat::parse_str(gate_text('o')).unwrap();
    topic(&client, "t");
    upload_version(&client, "gate", "2", &refuses_orders).expect(201);
    // A node skips the comparison of an event if it has not compiled the plugin in time.
    for node in [2, 3] {
        let (client, wasm) = (cluster.client(node), [("content-type", "application/wasm")]);
        let checked = client.send("POST", "/v1/plugins/check", &wasm, &refuses_orders);
        checked.expect(200);
    }
    // The controller transfers leaders at first.
    cluster.wait_until_placed(1);
    let plugin = json!({"name": "gate", "version": "2", "config": {}});
    let shadow = json!({"plugin": plugin, "mode": "shadow", "guard": {"min_events": 6}});
    let id = client.post(DEPLOYMENTS, &shadow).with(201).json()["id"].take();
    let event = json!({"specversion": "1.0", "id": "1", "source": "/s", "type": "order"});
    let headers = [("content-type", "application/cloudevents+json")];
    for node in [1, 2, 3, 1, 2, 3] {
        let (client, body) = (Client::new(&cluster.url(node)), event.to_string());
        // A read brings the node's catalog up to date.
        client.get("/v1/topics/t").expect(200);
        let response = client.send("POST", "/v1/topics/t/messages", &headers, body.as_bytes());
        response.expect(200);
    }
    let ended = cluster.wait("the guard to decide", |cluster| {
        let path = format!("{DEPLOYMENTS}/{id}");
        let deployment = cluster.client(2).get(&path).with(200).json();
        (deployment["state"] != "running").then_some(deployment)
    });
    assert_eq!(ended["state"], "rolled_back", "{ended}");
    assert_eq!(ended["score"]["failed"]["to"], 6, "{ended}");
}
