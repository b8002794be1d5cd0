//! Content negotiation by the `Accept` header (RFC 9110, 12.5.1).

use http::header::{ACCEPT, CONTENT_TYPE, VARY};
use http::{HeaderMap, HeaderValue, StatusCode};

use crate::http::json;
use crate::response::Response;

/// Returns the index of the media type in `offers` that the client prefers. The earlier offer wins
/// a tie. If the client accepts none, returns 0, because a response in another format is more
/// useful than an error.
pub fn choose(headers: &HeaderMap, offers: &[&str]) -> usize {
    let ranges: Vec<MediaRange<'_>> = headers
        .get_all(ACCEPT)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|text| text.split(','))
        .map(MediaRange::read)
        .collect();

    let mut best_index = 0;
    let mut best_quality = 0.0;
    for (index, offer) in offers.iter().enumerate() {
        let quality = quality(&ranges, offer);
        if quality > best_quality {
            best_index = index;
            best_quality = quality;
        }
    }
    best_index
}

/// One media range of the header. Parameters other than `q` are ignored, because Prometheus sends
/// version and escaping parameters that no offer has.
struct MediaRange<'a> {
    media_type: &'a str,
    quality: f32,
}

impl<'a> MediaRange<'a> {
    fn read(text: &'a str) -> Self {
        let mut parts = text.split(';').map(str::trim);
        let media_type = parts.next().unwrap_or("");
        let quality = parts.find_map(|part| part.strip_prefix("q=")?.parse().ok());
        let quality = quality.unwrap_or(1.0_f32).clamp(0.0, 1.0);
        Self {
            media_type,
            quality,
        }
    }

    /// Returns 3 for an exact match of `offer`, 2 for `type/*`, 1 for `*/*`, and 0 for no match.
    fn specificity(&self, offer: &str) -> u8 {
        let kind = offer.split('/').next().unwrap_or("");
        match self.media_type.split_once('/') {
            Some(("*", "*")) => 1,
            Some((range_kind, "*")) if range_kind.eq_ignore_ascii_case(kind) => 2,
            _ if self.media_type.eq_ignore_ascii_case(offer) => 3,
            _ => 0,
        }
    }
}

/// Returns the quality of the most specific range that matches `offer`, or 0 if none does.
fn quality(ranges: &[MediaRange<'_>], offer: &str) -> f32 {
    let offer = offer.split(';').next().unwrap_or("");
    let matching = ranges
        .iter()
        .map(|range| (range.specificity(offer), range.quality));
    let matching = matching.filter(|(specificity, _)| *specificity > 0);
    // Pairs compare by specificity first, and then by quality.
    let best = matching.reduce(|best, other| if other > best { other } else { best });
    best.map_or(0.0, |(_, quality)| quality)
}

/// Builds a 200 response in the negotiated `content_type`, with `Vary: Accept`.
pub fn response(text: String, content_type: &'static str) -> Response {
    let mut response = json::raw(StatusCode::OK, text);
    let content_type = HeaderValue::from_static(content_type);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    let vary = HeaderValue::from_static("accept");
    response.headers_mut().insert(VARY, vary);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_preferred_media_type_is_chosen() {
        let offers = ["text/plain; charset=utf-8", "text/html", "application/json"];
        let browser = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";
        let prometheus = "application/json;version=1.0.0;escaping=allow-utf-8;q=0.6,\
                          application/json;version=0.0.1;q=0.5,text/plain;version=0.0.4;q=0.2,*/*;q=0.1";
        for (accept, best) in [
            ("", 0),
            ("*/*", 0),
            ("text/*", 0),
            (browser, 1),
            (prometheus, 2),
            ("Application/JSON", 2),
            ("application/*", 2),
            ("text/plain;q=0, */*", 1),
            ("text/html;q=0.2, text/*;q=0.5, application/json;q=0.4", 0),
            ("image/png", 0),
            ("text/html;q=nan, application/json;q=0.1", 2),
            ("text/html;q=x, application/json;q=0.1", 1),
            (";;,,/", 0),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(ACCEPT, HeaderValue::from_str(accept).expect("a value"));
            assert_eq!(choose(&headers, &offers), best, "{accept}");
        }
        assert_eq!(choose(&HeaderMap::new(), &offers), 0);
    }
}
