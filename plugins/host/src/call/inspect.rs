//! Gets and validates a component's description of itself.

use std::sync::Arc;

use millrace_lane::Tenant;
use millrace_model::Name;
use millrace_model::config::plugin::{Description, PluginDestination, is_version};
use millrace_model::document::{self, JsonDocument};
use millrace_model::limit::DESTINATIONS_MAX;
use millrace_model::router::Inspection;

use crate::call::shared::Shared;
use crate::compile::shape::Shape;
use crate::observe::log_writer::LogWriter;
use crate::observe::owner::Purpose;
use crate::runtime::compiled::Compiled;
use crate::runtime::contract;
use crate::runtime::failure::CallError;
use crate::runtime::memory_budget::Claim;

/// Largest JSON Schema of a configuration, in bytes.
const SCHEMA_BYTES_MAX: usize = 64 << 10;

/// Longest summary, in bytes.
const SUMMARY_BYTES_MAX: usize = 1024;

/// Why a component did not describe itself.
#[derive(Debug)]
pub(crate) enum InspectError {
    /// The component is invalid, for the given reason.
    Invalid(String),
    /// No instance is free.
    Busy,
}

/// Runs `describe` in a separate instance, and validates the result.
pub(crate) async fn inspect(
    shared: &Shared,
    shape: Shape,
    compiled: &Compiled,
    digest: String,
) -> Result<Inspection, InspectError> {
    let described = async {
        let plugin = "inspection".to_owned();
        let purpose = Purpose::Looking(None);
        let log = Arc::new(LogWriter::new(
            &shared.sandbox.log,
            plugin,
            purpose,
            Arc::default(),
        ));
        let started = shared.instance(compiled, &log, Tenant::default(), 0, Claim::First);
        let mut instance = started.await?.ok_or(CallError::Busy)?;
        instance.describe().await
    };
    let declared = described.await.map_err(|error| match error {
        CallError::Busy | CallError::Starved(_) => InspectError::Busy,
        CallError::Failed(failure) => {
            InspectError::Invalid(format!("its describe function failed: {}", failure.detail))
        }
    })?;
    check(shape, digest, declared).map_err(InspectError::Invalid)
}

fn check(
    shape: Shape,
    digest: String,
    declared: contract::Description,
) -> Result<Inspection, String> {
    Name::new(&declared.name).map_err(|error| format!("its name is invalid: {error}"))?;
    if !is_version(&declared.version) {
        return Err(format!(
            "its version {:?} is not 1 to 64 letters, digits, '.', '_', '+' or '-'",
            declared.version
        ));
    }
    check_summary("its summary", &declared.summary)?;
    let description = Description {
        world: shape.world,
        imports: shape.imports,
        config_schema: schema(&declared.config_schema)?,
        destinations: destinations(declared.destinations)?,
        description: declared.summary,
        migrates: shape.migrates,
    };
    Ok(Inspection {
        digest,
        name: declared.name,
        version: declared.version,
        description,
    })
}

fn schema(text: &str) -> Result<JsonDocument, String> {
    if text.len() > SCHEMA_BYTES_MAX {
        return Err(format!(
            "its configuration schema is larger than {SCHEMA_BYTES_MAX} bytes"
        ));
    }
    let schema = document::value(text.as_bytes())
        .map_err(|error| format!("its configuration schema is not JSON: {error}"))?;
    if !schema.is_object() && !schema.is_boolean() {
        return Err("its configuration schema is neither an object nor a boolean".into());
    }
    let schema = JsonDocument(schema);
    match schema.depth_problem("") {
        Some(problem) => Err(format!("its configuration schema {}", problem.detail)),
        None => Ok(schema),
    }
}

fn destinations(declared: Vec<contract::Destination>) -> Result<Vec<PluginDestination>, String> {
    if declared.len() > DESTINATIONS_MAX {
        return Err(format!(
            "it declares more than {DESTINATIONS_MAX} destinations"
        ));
    }
    let check = |one: contract::Destination| {
        Name::new(&one.name)
            .map_err(|error| format!("a destination's name is invalid: {error}"))?;
        check_summary("a destination's summary", &one.summary)?;
        Ok(PluginDestination {
            name: one.name,
            summary: one.summary,
        })
    };
    declared.into_iter().map(check).collect()
}

fn check_summary(what: &str, text: &str) -> Result<(), String> {
    if text.len() > SUMMARY_BYTES_MAX {
        return Err(format!("{what} is longer than {SUMMARY_BYTES_MAX} bytes"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schema_that_is_nested_too_deeply_is_refused() {
        let nested = |n: usize| format!(r#"{{"default":{}{}}}"#, "[".repeat(n), "]".repeat(n));
        assert!(schema(&nested(99)).is_ok());
        assert!(schema(&nested(100)).is_err());
    }
}
