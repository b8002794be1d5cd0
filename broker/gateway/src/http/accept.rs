//! `Accept` (RFC 9110, 12.5.1): which form of an answer a client likes best.

use http::header::{ACCEPT, CONTENT_TYPE, VARY};
use http::{HeaderMap, HeaderValue, StatusCode};

use crate::http::json;
use crate::response::Response;

/// The place in `offers`, a list of media types, of the one that the client likes best; of several
/// that it likes equally the first. A client that takes none of them gets the first: an answer in
/// another form helps more than a refusal.
pub fn choose(headers: &HeaderMap, offers: &[&str]) -> usize {
    let ranges: Vec<Range<'_>> = headers
        .get_all(ACCEPT)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|text| text.split(','))
        .map(Range::read)
        .collect();
    let mut best = (0, 0.0);
    for (at, offer) in offers.iter().enumerate() {
        let quality = quality(&ranges, offer);
        if quality > best.1 {
            best = (at, quality);
        }
    }
    best.0
}

/// One media range of the header. Parameters do not count: Prometheus asks for versions and
/// escapings that an exact comparison would never find.
struct Range<'a> {
    media_type: &'a str,
    quality: f32,
}

impl<'a> Range<'a> {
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

    /// How closely the range names a media type: 3 for the type itself, 0 when it does not.
    fn closeness(&self, offer: &str) -> u8 {
        let kind = offer.split('/').next().unwrap_or("");
        match self.media_type.split_once('/') {
            Some(("*", "*")) => 1,
            Some((own, "*")) if own.eq_ignore_ascii_case(kind) => 2,
            _ if self.media_type.eq_ignore_ascii_case(offer) => 3,
            _ => 0,
        }
    }
}

/// The quality that the closest ranges give a media type; 0 when no range names it.
fn quality(ranges: &[Range<'_>], offer: &str) -> f32 {
    let offer = offer.split(';').next().unwrap_or("");
    let named = ranges
        .iter()
        .map(|range| (range.closeness(offer), range.quality));
    let named = named.filter(|(closeness, _)| *closeness > 0);
    let best = named.reduce(|best, other| {
        let is_better = other.0 > best.0 || other.0 == best.0 && other.1 > best.1;
        if is_better { other } else { best }
    });
    best.map_or(0.0, |(_, quality)| quality)
}

/// An answer that was chosen by `Accept`.
pub fn answer(text: String, content_type: &'static str) -> Response {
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
    fn a_client_gets_the_form_that_it_likes_best() {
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
