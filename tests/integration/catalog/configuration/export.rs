//! An export covers all accounts, and names what it leaves out.

use millrace_tests::{Broker, closed_address};
use serde_json::json;

use super::{SECRET, apply, export, run, three_accounts};
use crate::scene::{BANK, SHOP};

#[test]
fn all_accounts_move_to_another_broker_and_omissions_are_named() {
    let (first, second) = (Broker::start(), Broker::start());
    let text = three_accounts(&format!("http://{}", closed_address())).to_string();
    let planned = apply(&first, &text, &["--dry-run"]).json();
    assert_eq!(planned["changes"].as_array().unwrap().len(), 12);
    assert_eq!(
        apply(&first, &text, &[]).json()["changes"],
        planned["changes"]
    );

    let exported = run(first.url(), &["config", "export"], None);
    for note in [
        format!("secrets of these queues, if they have any: {BANK}:hook"),
        format!("headers of these queues: {BANK}:hook"),
        format!("keys of these users: {SHOP}:root, ann"),
    ] {
        assert!(exported.stderr.contains(&note), "{}", exported.stderr);
    }
    assert!(!exported.stdout.contains(SECRET) && !exported.stdout.contains("hidden"));
    let again = apply(&first, &exported.stdout, &["--prune"]).json();
    assert_eq!(again["changes"], json!([]));
    let hook = first.client().get(&format!("/v1/queues/{BANK}:hook"));
    assert_eq!(
        hook.json()["push"]["headers"],
        json!({"authorization": null})
    );

    let applied = apply(&second, &exported.stdout, &[]);
    let note = "create hook: the file has no secrets";
    assert!(applied.stderr.contains(note), "{}", applied.stderr);
    let mut copy = export(&second);
    assert_eq!(copy, exported.json());

    // Pruning stays inside the accounts that have a section.
    let sections = copy["account_resources"].as_object_mut().unwrap();
    sections.remove(SHOP);
    sections[BANK]["queues"]
        .as_object_mut()
        .unwrap()
        .remove("hook");
    let pruned = apply(&second, &copy.to_string(), &["--prune"]).json();
    let deleted = json!({"change": "delete", "kind": "queues", "name": "hook", "account": BANK});
    assert_eq!(pruned["changes"], json!([deleted]));

    let one = run(first.url(), &["config", "export", "--account", SHOP], None);
    assert_eq!(one.json().get("account_resources"), None);
    let left_out = format!("account {BANK} is not exported");
    assert!(one.stderr.contains(&left_out), "{}", one.stderr);

    // This user may list the accounts, but may not look into them.
    let client = first.client();
    let admin = json!({"policies": ["administrator"]});
    client.create("/v1/users/admin", &admin);
    let key = client.post("/v1/users/admin/keys", &json!({})).json();
    let own = run(first.url(), &["config", "export"], key["token"].as_str());
    assert_eq!(own.json().get("account_resources"), None);
    assert!(own.stderr.contains(&left_out), "{}", own.stderr);
}
