//! Settings that only the first release had. They are translated here, and never stored.

use std::collections::BTreeMap;

use millrace_model::{Problem, QueueConfig, QueueKind, TopicConfig};
use millrace_service::ServiceError;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use utoipa::openapi::schema::{ObjectBuilder, Type};
use utoipa::openapi::{Deprecated, RefOr, Schema};

use crate::problem::Failure;

#[derive(Deserialize)]
struct QueueFields {
    fifo: Option<bool>,
    kind: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct TopicFields {
    retention_bytes: Option<IgnoredAny>,
}

/// The fields that a queue's response adds for clients of the first release. The stored
/// configuration omits them, either always or when they have their default value.
#[derive(Serialize)]
pub struct LegacyQueueFields {
    fifo: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_deduplication: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rewind_seconds: Option<u64>,
}

impl LegacyQueueFields {
    /// Derives the fields from a stored configuration.
    pub fn new(config: &QueueConfig) -> Self {
        Self {
            fifo: config.kind == QueueKind::Fifo,
            content_deduplication: (!config.content_deduplication).then_some(false),
            rewind_seconds: (config.rewind_seconds == 0).then_some(0),
        }
    }
}

/// Checks the deprecated `fifo` field of a queue. Responses contain both `fifo` and `kind`, so
/// `kind` takes precedence. `fifo: true` without `kind` is refused rather than ignored.
///
/// # Errors
/// 400 `invalid_value` or `unsupported_value`.
pub fn check_fifo(body: &[u8]) -> Result<(), Failure> {
    let fields: QueueFields = super::parse(body)?;
    if fields.fifo == Some(true) && fields.kind.is_none() {
        let detail = "`fifo` is deprecated: a FIFO queue has \"kind\": \"fifo\"";
        let problem = Problem::new("/fifo", "unsupported_value", detail);
        return Err(ServiceError::Problems(vec![problem]).into());
    }
    Ok(())
}

/// Translates `retention_seconds: 0` to `retention_bytes: 0`. If the body also sets
/// `retention_bytes`, nothing is translated, and validation refuses the 0.
///
/// # Errors
/// Those of [`super::parse`].
pub fn translate_retention(config: &mut TopicConfig, body: &[u8]) -> Result<(), Failure> {
    if config.retention_seconds == Some(0)
        && super::parse::<TopicFields>(body)?.retention_bytes.is_none()
    {
        config.retention_seconds = TopicConfig::default().retention_seconds;
        config.retention_bytes = 0;
    }
    Ok(())
}

/// Adds these settings to the schemas of the OpenAPI document.
pub fn describe(schemas: &mut BTreeMap<String, RefOr<Schema>>) {
    let fifo = ObjectBuilder::new()
        .schema_type(Type::Boolean)
        .deprecated(Some(Deprecated::True))
        .description(Some(
            "Whether `kind` is `fifo`. A request may send false, or any value together with \
             `kind`.",
        ))
        .build();
    for (name, schema) in schemas {
        let RefOr::T(Schema::Object(object)) = schema else {
            continue;
        };
        if matches!(name.as_str(), "Queue" | "QueueConfig") {
            let fifo = Schema::Object(fifo.clone());
            object.properties.insert("fifo".to_owned(), fifo.into());
        }
        let retention = object.properties.get_mut("retention_seconds");
        if let ("TopicConfig", Some(RefOr::T(Schema::Object(field)))) = (name.as_str(), retention) {
            field.minimum = Some(0.into());
            (field.description.get_or_insert_default())
                .push_str(" At least 60; 0 is a deprecated form of `retention_bytes: 0`.");
        }
    }
}
