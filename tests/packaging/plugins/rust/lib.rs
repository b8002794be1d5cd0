//! Uses the clock, random numbers, printing and a hash map. The event's type selects the check.

use std::collections::HashMap;
use std::time::{Duration, Instant, SystemTime};

use millrace_plugin::{Description, Event, Failure, Output, Problem, Transform, Wishes};
use serde_json::{Value, json};

struct Runtime;

impl Transform for Runtime {
    type Config = Value;

    fn describe() -> Description {
        Description::new("runtime", "1.0.0", "Checks the runtime.")
    }

    fn configure(_: Value, _: &[String]) -> Result<Self, Vec<Problem>> {
        Ok(Self)
    }

    fn wishes(&self) -> Wishes {
        Wishes::attributes(["type"])
    }

    fn transform(&self, event: &Event<'_>) -> Result<Vec<Output>, Failure> {
        let data = match event.attribute("type") {
            Some("clock") => {
                let began = Instant::now();
                std::thread::sleep(Duration::from_secs(3_600));
                let now = SystemTime::UNIX_EPOCH.elapsed().expect("after 1970");
                let is_accepted_at = now == Duration::from_millis(event.accepted_at_ms());
                json!([is_accepted_at, began.elapsed().is_zero()])
            }
            Some("random") => json!([uuid::Uuid::new_v4().to_string(), rand::random::<u32>()]),
            Some("outside") => json!([
                std::fs::read("Cargo.toml").is_ok(),
                std::env::vars().count()
            ]),
            kind => {
                println!("printed {kind:?}");
                eprintln!("warned {kind:?}");
                json!(HashMap::from([(1, 2)]).get(&1))
            }
        };
        Ok(vec![Output::replaced(data.to_string().into_bytes())])
    }
}

millrace_plugin::transform!(Runtime);
