//! Waits while the broker compiles a plugin, which can take minutes, and shows progress.

use std::convert::Infallible;
use std::time::Duration;

use hyper::{Method, StatusCode};
use indicatif::{ProgressBar, ProgressStyle};
use tokio::time::{Instant, sleep};

use super::{Endpoint, HttpResponse};
use crate::failure::{self, Problem};
use crate::output;

/// The timeout of a request that may compile. The broker responds within 20 minutes.
pub(super) const TIMEOUT: Duration = Duration::from_secs(25 * 60);

/// The pause before repeating a request whose plugin is still being compiled.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A terminal shows a spinner after this time. Most requests find their plugin compiled.
const SPINNER_AFTER: Duration = Duration::from_millis(500);
const TICK: Duration = Duration::from_millis(100);

/// Without a terminal, a progress line is printed after this time, and then at the interval.
const LINE_AFTER: Duration = Duration::from_secs(5);
const LINE_INTERVAL: Duration = Duration::from_secs(30);

/// Returns whether the broker may compile a plugin before it responds to this request.
pub(super) fn may_compile(method: &Method, endpoint: &Endpoint, body: &[u8]) -> bool {
    if method != Method::PUT && method != Method::POST {
        return false;
    }
    let path = endpoint.as_str().split('?').next().unwrap_or_default();
    // Matches the JSON keys `plugin` and `plugins`.
    let key = b"\"plugin";
    let names_plugin = || body.windows(key.len()).any(|bytes| bytes == key);
    // The path starts with `/v1/`.
    match Vec::from_iter(path.split('/').skip(2)).as_slice() {
        ["plugins", ..] => true,
        ["dry-run"] => names_plugin(),
        ["topics", ..] if method == Method::PUT => names_plugin(),
        ["topics", _, .., last] => matches!(
            *last,
            "deployments" | "promote" | "rollback" | "permissions" | "backtests" | "redo"
        ),
        _ => false,
    }
}

/// Returns whether the broker refused a request, without any effect, only because it is still
/// compiling.
pub(super) fn is_still_compiling(response: &HttpResponse) -> bool {
    if response.status != StatusCode::SERVICE_UNAVAILABLE {
        return false;
    }
    // The same code reports permanent failures, such as a lack of memory.
    let problem = Problem::read(response.status.as_u16(), &response.body);
    problem.has_condition("compiling")
}

/// Awaits `response`, and shows progress on standard error. `upload` is the progress bar of the
/// request's body, if it has one.
pub(super) async fn with_progress<T>(
    endpoint: &Endpoint,
    upload: Option<ProgressBar>,
    response: impl Future<Output = T>,
) -> T {
    // A dry run may spend its time on retained events.
    let activity = if endpoint.as_str().starts_with("/v1/dry-run") {
        "checking the changes and their plugins"
    } else {
        "compiling and checking the plugin"
    };

    let bar = upload.unwrap_or_else(|| output::progress(0, "bytes", ""));
    let response = tokio::select! {
        response = response => response,
        never = show_progress(&bar, activity) => match never {},
    };
    bar.finish_and_clear();
    response
}

async fn show_progress(bar: &ProgressBar, activity: &'static str) -> Infallible {
    if bar.is_hidden() {
        let began = Instant::now();
        sleep(LINE_AFTER).await;
        loop {
            failure::note(&format!("{activity} ({} s)", began.elapsed().as_secs()));
            sleep(LINE_INTERVAL).await;
        }
    }
    while bar.length().is_some_and(|length| bar.position() < length) {
        sleep(TICK).await;
    }
    sleep(SPINNER_AFTER).await;
    let style = ProgressStyle::with_template("{spinner} {msg} {elapsed}");
    bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
    bar.set_message(activity);
    loop {
        bar.tick();
        sleep(TICK).await;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::Client;
    use super::super::scripted::{Scripted, reply};
    use super::*;

    #[test]
    fn only_requests_that_run_a_plugin_get_the_long_timeout() {
        let plugin = r#"{"plugins": []}"#;
        for (method, path, body, expected) in [
            (Method::PUT, "plugins/p/versions/1", "", true),
            (Method::POST, "plugins/p/versions/1/try", "{}", true),
            (Method::GET, "plugins/p/versions/1", "", false),
            (Method::PUT, "topics/t/subscriptions/s", plugin, true),
            (Method::PUT, "topics/t/subscriptions/redo", "{}", false),
            (Method::POST, "topics/t/subscriptions/s/redo", "{}", true),
            (Method::POST, "topics/t/admission/deployments", "{}", true),
            (Method::POST, "topics/redo/events", plugin, false),
            (Method::POST, "dry-run", plugin, true),
            (Method::POST, "queues/q/receive", "{}", false),
        ] {
            let endpoint = path.split('/').fold(Endpoint::of(["v1"]), Endpoint::then);
            let found = may_compile(&method, &endpoint, body.as_bytes());
            assert_eq!(found, expected, "{method} {path}");
        }
    }

    #[tokio::test]
    async fn a_request_is_repeated_while_its_plugin_is_compiled_and_not_after_a_failure() {
        let unavailable = |detail: &str| {
            let problem = json!({"status": 503, "code": "plugin_unavailable", "detail": detail});
            reply(503, &problem.to_string())
        };
        let compiling = unavailable("p@1: it is still being compiled on this node: retry shortly");
        let failed = unavailable("p@1: the compiler was killed");
        let reworded = json!({"code": "plugin_unavailable", "condition": "compiling"});
        let reworded = reply(503, &reworded.to_string());
        let server = Scripted::start(vec![compiling, reworded, failed]).await;
        let mut client = Client::new(&server.url).expect("a URL");
        let events = Endpoint::of(["v1", "topics", "t", "events"]);
        let error = client.post(events, &json!({})).await.expect_err("failed");
        assert!(error.to_string().contains("killed"), "{error}");
        assert_eq!(server.requests().len(), 3);
    }
}
