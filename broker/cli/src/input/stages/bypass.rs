//! Notes on subscriptions that carry events past a topic's admission.

use crate::client::{Client, Endpoint};
use crate::failure;

/// Prints the broker's findings of this kind for a topic, or for `TOPIC/SUBSCRIPTION`. The command
/// has succeeded by then, so an error only omits the note.
pub(crate) async fn note(client: &mut Client, about: &str) {
    let diagnosis = client.get(Endpoint::of(["v1", "diagnosis"])).await;
    let diagnosis = diagnosis.unwrap_or_default();
    for found in diagnosis["findings"].as_array().into_iter().flatten() {
        let mut topics = found["evidence"]["names"].as_array().into_iter().flatten();
        let is_about = found["name"] == about || topics.any(|it| it == about);
        if found["code"] == "admission_bypassed" && is_about {
            let text = |field: &str| found[field].as_str().unwrap_or_default();
            let (name, text, fix) = (text("name"), text("text"), text("fix"));
            failure::note(&format!("subscription {name}: {text} {fix}"));
        }
    }
}
