//! Replaces the data of each event with what each function of `lookups` returns for its subject.

use millrace_plugin::{Description, Event, Failure, Output, Problem, Transform, Wishes, lookups};
use serde::de::IgnoredAny;

struct Plugin;

impl Transform for Plugin {
    type Config = IgnoredAny;

    fn describe() -> Description {
        Description::new("lookups", "1.0.0", "Looks up the subject.")
    }

    fn configure(_: IgnoredAny, _: &[String]) -> Result<Self, Vec<Problem>> {
        Ok(Self)
    }

    fn wishes(&self) -> Wishes {
        Wishes::attributes(["subject"])
    }

    fn transform(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        let subject = event.attribute("subject").unwrap_or_default();
        let exact = json_text(lookups::get("tariffs", subject));
        let floor = json_text(lookups::floor("tariffs", subject));
        let hmac = lookups::hmac("pseudonyms", "email", subject.as_bytes());
        let hex: String = hmac.iter().map(|byte| format!("{byte:02x}")).collect();

        let data = format!(r#"{{"exact": {exact}, "floor": {floor}, "hmac": "{hex}"}}"#);
        Ok(vec![Output::replaced(data.into_bytes())])
    }
}

fn json_text(row: Option<Vec<u8>>) -> String {
    String::from_utf8_lossy(row.as_deref().unwrap_or(b"null")).into_owned()
}

millrace_plugin::transform!(Plugin);
