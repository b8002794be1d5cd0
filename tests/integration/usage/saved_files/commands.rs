//! The files that client commands read.

use serde_json::json;

use super::{FORMS, powershell, start};
use crate::scene::{counter, queue, receive, send};

#[test]
fn configuration_is_read_in_every_form() {
    let (broker, folder) = start();
    let client = broker.client();
    let schema = json!({"title": "Zoë", "type": "object"});
    let statements = json!([{"actions": ["queue:send"], "resources": ["queue/q"]}]);
    for (at, form) in FORMS.into_iter().enumerate() {
        folder.write("schema.json", form(&format!("{schema:#}\n")));
        folder.ok(&format!("topic create t{at} --schema schema.json"));
        let topic = client.get(&format!("/v1/topics/t{at}")).json();
        assert_eq!(topic["schema"], schema);

        folder.write("policy.json", form(&statements.to_string()));
        folder.ok(&format!("policy create p{at} --statements policy.json"));

        let name = format!("q{at}");
        let config = json!({"queues": {&name: {"visibility_seconds": 3600}}});
        folder.write("apply.json", form(&config.to_string()));
        folder.ok("config apply apply.json");
        send(&client, &name, &json!(1));
        let receipt = receive(&client, &name, 1).remove(0)["receipt"].take();
        folder.write(
            "receipts",
            form(&format!("{}\n", receipt.as_str().unwrap())),
        );
        folder.ok(&format!("ack {name} - < receipts"));
        assert_eq!(counter(&client, &name, "leased"), 0);

        folder.write("secret", form("whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIz\n"));
        let url = format!("http://{}/", millrace_tests::closed_address());
        folder.ok(&format!(
            "queue create hook{at} --push-url {url} --push-secret-file secret"
        ));
    }

    queue(&client, "put");
    let json = [("content-type", "application/json")];
    let body = powershell("{\"visibility_seconds\": 7}\n");
    let changed = client.send("PUT", "/v1/queues/put", &json, &body);
    assert_eq!(changed.with(200).json()["visibility_seconds"], 7);

    let create = "topic create u --schema schema.json";
    folder.write("schema.json", b"{\n\"title\": \"Zo\xeb\"}");
    folder.fails(
        create,
        &["schema.json: line 2, column 13", "save it as UTF-8"],
    );
    folder.write("schema.json", "{\"maximum\": 123456789012345678901}");
    folder.assert_reports(create, true, &["123456789012345678901 is rounded"]);
}
