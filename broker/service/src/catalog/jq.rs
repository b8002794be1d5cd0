//! Explains why an earlier jq refuses a function of a later one. Released components cannot.

use millrace_model::config::pipeline::PluginBinding;
use millrace_model::router::ConfigureError;

/// The name of the shipped plugin.
pub(crate) const NAME: &str = "jq";

/// The first version with lookups, and with [`NEW_FUNCTIONS`].
pub(crate) const VERSION_WITH_LOOKUPS: &str = "1.2.0";

const EARLIER_VERSIONS: [&str; 2] = ["1.0.0", "1.1.0"];

/// The new functions that read a lookup.
const LOOKUP_FUNCTIONS: [&str; 3] = ["lookup/2", "lookup_floor/2", "hmac/2"];

const NEW_FUNCTIONS: &[&str] = &[
    "lookup/2",
    "lookup_floor/2",
    "hmac/2",
    "sha256/0",
    "sha1/0",
    "md5/0",
    "data_bytes/0",
    "set_bytes/1",
    "tobytes/0",
    "frombytes/0",
    "tobase64/0",
    "frombase64/0",
    "tohex/0",
    "fromhex/0",
    "unpack/2",
    "gunzip/0",
    "gunzip_bytes/0",
    "fromcsv/0",
    "fromcsv/1",
    "frommsgpack/0",
    "ip_number/0",
];

/// Adds the way to select the later version, if the stage's version lacks a function of it.
pub(crate) fn explain_version(stage: &PluginBinding, mut error: ConfigureError) -> ConfigureError {
    let is_earlier_jq =
        stage.name.as_str() == NAME && EARLIER_VERSIONS.contains(&stage.version.as_str());
    let problems = match &mut error {
        ConfigureError::Refused(problems) if is_earlier_jq => problems,
        _ => return error,
    };

    for problem in problems {
        let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !"_/".contains(letter);
        let mut words = problem.detail.split(is_separator);
        let Some(function) = words.find(|word| NEW_FUNCTIONS.contains(word)) else {
            continue;
        };

        // With the later version alone, a lookup that is not pinned would fail on each event.
        let remedy = if LOOKUP_FUNCTIONS.contains(&function) {
            "a pinned lookup: add `lookups: [NAME]` beside the expression, or `--lookup NAME` to \
             the command"
                .to_owned()
        } else {
            format!(
                "jq {VERSION_WITH_LOOKUPS}: add the line `jq_version: {VERSION_WITH_LOOKUPS}` to \
                 millrace.yaml, or `--jq-version {VERSION_WITH_LOOKUPS}` to the command"
            )
        };
        problem.detail = format!("{}; {function} needs {remedy}", problem.detail);
    }
    error
}
