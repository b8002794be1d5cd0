//! The served document.

use serde_json::Value;

use super::rig::Node;

#[tokio::test]
async fn the_document_is_openapi_3_1_with_every_reference_in_it() {
    let node = Node::new();
    let document = node.read("/openapi.json").await;
    assert!(
        document["openapi"]
            .as_str()
            .is_some_and(|version| version.starts_with("3.1"))
    );
    let mut references = Vec::new();
    collect(&document, &mut references);
    assert!(references.len() > 50);
    for reference in references {
        let pointer = reference.strip_prefix('#').expect("inside the document");
        assert!(
            document.pointer(pointer).is_some(),
            "{reference} leads nowhere"
        );
    }
}

fn collect(value: &Value, references: &mut Vec<String>) {
    match value {
        Value::Object(map) => {
            if let Some(Value::String(reference)) = map.get("$ref") {
                references.push(reference.clone());
            }
            map.values().for_each(|value| collect(value, references));
        }
        Value::Array(items) => items.iter().for_each(|item| collect(item, references)),
        _ => {}
    }
}

#[tokio::test]
async fn every_operation_has_an_id_of_its_own_and_problems_of_one_form() {
    let node = Node::new();
    let document = node.read("/openapi.json").await;
    let mut ids = std::collections::BTreeSet::new();
    for item in document["paths"].as_object().expect("paths").values() {
        for operation in item.as_object().expect("operations").values() {
            let id = operation["operationId"].as_str().expect("an id");
            assert!(ids.insert(id.to_owned()), "{id} is taken");
            for (status, response) in operation["responses"].as_object().expect("responses") {
                if status.starts_with(['4', '5']) {
                    let shared = format!("#/components/responses/{status}");
                    assert_eq!(response["$ref"], shared, "{id} {status}");
                }
            }
        }
    }
    for (status, response) in document["components"]["responses"]
        .as_object()
        .expect("some")
    {
        let content = response["content"].as_object().expect("a body");
        assert!(content.contains_key("application/problem+json"), "{status}");
        let about = response["description"].as_str().expect("words");
        assert!(about.contains("\n- `"), "{status} names its codes");
    }
    assert_eq!(ids.len(), crate::routes::all().len());
}

#[tokio::test]
async fn the_signature_of_a_plugin_is_a_parameter_where_one_is_stored() {
    let node = Node::new();
    let document = node.read("/openapi.json").await;
    let has_signature = |path: &str, method: &str| {
        let parameters = &document["paths"][path][method]["parameters"];
        let mut all = parameters.as_array().expect("a list").iter();
        all.any(|it| it["name"] == "Plugin-Signature" && it["in"] == "header")
    };
    let version = "/v1/plugins/{plugin}/versions/{version}";
    assert!(has_signature(version, "put"));
    assert!(!has_signature("/v1/plugins/check", "post"));
}
