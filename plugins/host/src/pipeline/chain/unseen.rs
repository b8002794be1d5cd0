//! Refuses events with parts that a transform at admission does not see, and so cannot redact.

use millrace_model::event::message::TEXTS;
use millrace_model::exact::lossless::repeats_a_name;
use millrace_model::{Event, Problem};
use serde::de::IgnoredAny;

use crate::call::binding::PluginResult;
use crate::runtime::contract::Output;
use crate::runtime::instance::Decision;

pub(super) fn refuse(event: &Event, verdict: &mut PluginResult) {
    if let Ok(Decision::Outputs(outputs)) = &verdict.result
        && let [output] = &outputs[..]
        && let Some(problem) = problem(event, output)
    {
        verdict.result = Ok(Decision::Refuse(problem));
    }
}

fn problem(event: &Event, output: &Output) -> Option<Problem> {
    if event.extension(TEXTS).is_some() && output.attributes.iter().all(|edit| edit.name != TEXTS) {
        let detail = "the topic transforms only the default text: omit MessageStructure";
        return Some(Problem::new(format!("/{TEXTS}"), "protocol_texts", detail));
    }

    let data = event.data.bytes();
    let is_json = |text: &&str| serde_json::from_str::<IgnoredAny>(text).is_ok();
    let json = str::from_utf8(&data).ok().filter(is_json)?;
    let detail = "an object has two members with the same name, but the topic transforms only one";
    repeats_a_name(json).then(|| Problem::new("/data", "repeated_name", detail))
}
