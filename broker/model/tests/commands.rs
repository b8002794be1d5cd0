//! Commands must stay readable for replicas.

use millrace_model::document::JsonDocument;
use millrace_model::log::command::{CatalogCommand, Expect};
use millrace_model::rollout::deployment::DeploymentDetails;
use millrace_model::{Name, TopicConfig, limit};
use serde_json::json;

#[test]
fn a_command_that_replicas_could_not_read_is_noticed() {
    let put = |levels: usize| CatalogCommand::PutTopic {
        cause: DeploymentDetails::default(),
        name: Name::new("t").expect("a name"),
        config: TopicConfig {
            schema: Some(JsonDocument(
                (0..levels).fold(json!(1), |it, _| json!([it])),
            )),
            ..TopicConfig::default()
        },
        among: Vec::new(),
        expect: Expect::Any,
    };
    assert!(put(limit::DOCUMENT_LEVELS_MAX).check_readable().is_ok());
    assert!(put(126).check_readable().is_err());
}
