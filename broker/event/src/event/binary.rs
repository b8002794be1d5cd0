//! Encodes and decodes binary event data as base64, using SIMD where available.

use std::sync::LazyLock;

use base64::engine::{self, general_purpose};
use base64::{DecodeError, Engine as _};

#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
static ENGINE: LazyLock<engine::Simd> =
    LazyLock::new(|| engine::Simd::standard(general_purpose::PAD));
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
static ENGINE: LazyLock<engine::GeneralPurpose> = LazyLock::new(|| general_purpose::STANDARD);

pub(super) fn decode(text: &[u8]) -> Result<Vec<u8>, DecodeError> {
    ENGINE.decode(text)
}

/// Appends `data` as a JSON string.
pub(super) fn write(text: &mut Vec<u8>, data: &[u8]) {
    let start = text.len() + 1;
    text.resize(start + data.len().div_ceil(3) * 4 + 1, b'"');
    let end = text.len() - 1;
    ENGINE
        .encode_slice(data, &mut text[start..end])
        .expect("the length is exact");
}
