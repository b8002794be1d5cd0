//! Converts a request body to the data of an event, and limits the nesting of JSON data.

use bytes::Bytes;
use millrace_model::depth;
use millrace_model::event::media_type;
use millrace_model::{Data, Event, limit};
use millrace_service::ServiceError;
use serde_json::value::RawValue;

use crate::http::json;

/// Classifies a body as JSON or text if both its media type and its content agree, and otherwise as
/// bytes.
///
/// # Errors
/// 400 `invalid_data` if JSON is nested too deeply for filters, schemas and consumers to parse.
pub(super) fn read(content_type: Option<&str>, body: Bytes) -> Result<Data, ServiceError> {
    if body.is_empty() {
        return Ok(Data::None);
    }
    let Some(content_type) = content_type else {
        return Ok(Data::Binary(body));
    };
    if media_type::is_json(content_type) {
        return read_json(body);
    }
    if media_type::is_utf8_text(content_type) && std::str::from_utf8(&body).is_ok() {
        return Ok(Data::Text(body));
    }
    Ok(Data::Binary(body))
}

fn read_json(body: Bytes) -> Result<Data, ServiceError> {
    let text = json::without_bom(body.clone());
    let Ok(json) = serde_json::from_slice::<&RawValue>(&text) else {
        return Ok(Data::Binary(body));
    };
    let json = text.slice_ref(json.get().as_bytes());
    if depth::is_deeper(&json, limit::DATA_LEVELS_MAX) {
        return Err(too_deep("/data"));
    }
    Ok(Data::Json(json))
}

/// Whether the data of an event is JSON that is nested too deeply.
pub(super) fn has_deep_data(event: &Event) -> bool {
    match &event.data {
        Data::Json(json) => depth::is_deeper(json, limit::DATA_LEVELS_MAX),
        Data::Binary(bytes) => event.says_json() && is_too_deep(bytes),
        Data::Text(_) | Data::None => false,
    }
}

/// Whether bytes are JSON that is nested too deeply.
pub(super) fn is_too_deep(bytes: &[u8]) -> bool {
    depth::is_deeper(bytes, limit::DATA_LEVELS_MAX)
        && serde_json::from_slice::<&RawValue>(bytes).is_ok()
}

/// Returns the error for data at `pointer` that is nested too deeply.
pub(super) fn too_deep(pointer: &str) -> ServiceError {
    let max = limit::DATA_LEVELS_MAX;
    let detail =
        format!("JSON data may be nested at most {max} levels deep: send deeper data as bytes");
    ServiceError::problem(pointer, "invalid_data", detail)
}
