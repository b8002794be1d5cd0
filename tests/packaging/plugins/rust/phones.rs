//! Uses a crate that loads its tables at the first event.

use millrace_plugin::{Description, Event, Failure, Output, Problem, Transform, Wishes};
use serde_json::{Value, json};

struct Phones;

impl Transform for Phones {
    type Config = Value;

    fn describe() -> Description {
        Description::new("phones", "1.0.0", "Adds the country of a phone number.")
    }

    fn configure(_: Value, _: &[String]) -> Result<Self, Vec<Problem>> {
        Ok(Self)
    }

    fn wishes(&self) -> Wishes {
        Wishes::attributes(["subject"])
    }

    fn transform(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        let text = event.attribute("subject").unwrap_or_default();
        let number = phonenumber::parse(None, text)
            .map_err(|error| Failure::reject("bad_number", &error.to_string()))?;

        let country = number.country().id().map(|id| id.as_ref().to_owned());
        let data = json!({"country": country, "is_valid": number.is_valid()});
        Ok(vec![Output::replaced(data.to_string().into_bytes())])
    }
}

millrace_plugin::transform!(Phones);
