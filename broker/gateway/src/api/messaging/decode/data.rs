//! The data of a body.

use bytes::Bytes;
use millrace_model::depth;
use millrace_model::event::media_type;
use millrace_model::{Data, Event, limit};
use millrace_service::ServiceError;
use serde_json::value::RawValue;

use crate::http::json;

/// The data of a body: JSON and text where its media type says so and the body is so, else bytes as
/// they are.
///
/// # Errors
/// 400 `invalid_data`: JSON that no filter, schema or consumer could read.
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

/// 400: the data at `pointer` is nested too deeply.
pub(super) fn too_deep(pointer: &str) -> ServiceError {
    let most = limit::DATA_LEVELS_MAX;
    let detail =
        format!("JSON data may be nested at most {most} levels deep: send deeper data as bytes");
    ServiceError::problem(pointer, "invalid_data", detail)
}
