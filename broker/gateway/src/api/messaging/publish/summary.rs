//! `?summary=true`: a response of counts and the first refusals. Fluent Bit reads only 4,096 bytes of
//! a response, and repeats a request that gets more.

use http::StatusCode;
use millrace_model::limit;
use millrace_service::{Published, SplitRecords as _};

use super::response::{MessageResult, PublishAnswer, Target, refused_batch, respond};
use crate::api::messaging::decode::{Form, Position, Records, is_repeated_by_shippers};
use crate::http::call::Call;
use crate::http::json;
use crate::http::query::{self, Query};
use crate::problem::Failure;
use crate::response::Response;

/// The most bytes of the refusals that a summary lists. With the counts, a shortened problem and the
/// headers, the response stays within 2,000 bytes.
const LISTED_BYTES_MAX: usize = 900;

/// The query parameters of a publish or send.
#[derive(Clone, Copy)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a parameter of its own"
)]
pub(crate) struct Flags {
    pub(crate) explains: bool,
    pub(crate) is_ordered: bool,
    pub(crate) splits: bool,
    pub(super) is_summary: bool,
}

impl Flags {
    pub(crate) fn of_send(query: &Query) -> Self {
        Self {
            explains: false,
            is_ordered: query.flag("ordered"),
            splits: query.flag("split"),
            is_summary: query.flag("summary"),
        }
    }

    pub(super) fn of_publish(query: &Query) -> Result<Self, Failure> {
        let flags = Self {
            explains: query.flag("explain"),
            ..Self::of_send(query)
        };
        if flags.explains && flags.is_summary {
            return Err(query::invalid(
                "explain",
                "cannot be combined with `summary`",
            ));
        }
        Ok(flags)
    }

    /// Refuses to explain more records than a response lists.
    pub(super) fn check_explained(self, records: Records) -> Result<Records, Failure> {
        let max = limit::REQUEST_EVENTS_MAX;
        if self.explains && !records.is_one_part() {
            let mebibytes = limit::REQUEST_BYTES_MAX >> 20;
            let detail = format!(
                "a request with `explain` may have at most {max} events and {mebibytes} MiB"
            );
            return Err(Failure::new("batch_too_large", detail));
        }
        Ok(records)
    }
}

/// Whether the query has a flag, even if it is otherwise invalid.
pub(super) fn has_flag(call: &Call, name: &str) -> bool {
    let mut pairs = call.head.uri.query().unwrap_or_default().split('&');
    pairs.any(|pair| pair.strip_prefix(name) == Some("=true"))
}

/// Shortens the error of a request with `summary`.
pub(crate) fn shorten_if_asked(call: &Call, failure: Failure) -> Failure {
    if has_flag(call, "summary") {
        failure.shortened()
    } else {
        failure
    }
}

/// As [`respond`], or with a summary if the request asked for one.
pub(crate) fn respond_as_asked(
    published: &Published,
    form: Form,
    target: Target,
    flags: Flags,
    warning: Option<&'static str>,
) -> Result<Response, Failure> {
    let is_refused_single = form == Form::Single && published.errors().next().is_some();
    if !flags.is_summary || is_refused_single {
        return respond(published, form, target, warning);
    }

    let mut summary = Summary {
        total: published.events().count(),
        warning,
        ..Summary::default()
    };
    summary.add(published, |index| Position::Item(index + 1));
    Ok(summary.response())
}

/// The results of a request's events, as they come in.
#[derive(Default)]
pub(super) struct Summary {
    total: usize,
    is_split: bool,
    warning: Option<&'static str>,
    accepted: usize,
    duplicates: usize,
    listed: Vec<MessageResult<'static>>,
    /// The bytes of the refusals that were considered for the list.
    listed_bytes: usize,
    first_failure: Option<Failure>,
    /// The first failure for which a shipper must repeat its request.
    retryable: Option<Failure>,
}

impl Summary {
    pub(super) fn of_split(total: usize) -> Self {
        Self {
            total,
            is_split: true,
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, published: &Published, position: impl Fn(usize) -> Position) {
        for (index, (_, event)) in published.events().enumerate() {
            let error = match &event.result {
                Ok(accepted) => {
                    self.accepted += 1;
                    self.duplicates += usize::from(accepted.is_duplicate);
                    continue;
                }
                Err(error) => error,
            };

            let failure = || Failure::from(error.clone()).shortened();
            self.first_failure.get_or_insert_with(failure);
            if self.is_split && is_repeated_by_shippers(error.code()) {
                self.retryable.get_or_insert_with(failure);
            }
            if self.listed_bytes < LISTED_BYTES_MAX {
                self.list(MessageResult::refused_at(position(index), &failure()));
            }
        }
    }

    fn list(&mut self, refusal: MessageResult<'static>) {
        let text = serde_json::to_vec(&refusal).expect("responses have string keys only");
        self.listed_bytes += text.len() + 1;
        if self.listed_bytes <= LISTED_BYTES_MAX {
            self.listed.push(refusal);
        }
    }

    /// Returns the code of the first failure, if no event was accepted and no repeat would help.
    pub(super) fn permanent_refusal(&self) -> Option<&str> {
        if self.accepted > 0 || self.retryable.is_some() {
            return None;
        }
        self.first_failure.as_ref().map(Failure::code)
    }

    /// The status is that of the full response.
    pub(super) fn response(self) -> Response {
        let answer = PublishAnswer {
            accepted: Some(self.accepted),
            duplicates: Some(self.duplicates),
            refused: Some(self.total - self.accepted),
            messages: self.listed,
            warning: self.warning,
        };

        // A failure that a retry can solve decides the status. Others do if nothing was accepted.
        let total_failure = if self.accepted == 0 {
            self.first_failure
        } else {
            None
        };
        match self.retryable.or(total_failure) {
            Some(failure) => refused_batch(&failure, &answer),
            None => json::response(StatusCode::OK, &answer),
        }
    }
}
