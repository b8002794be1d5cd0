//! [`ServiceError`]: the error type of every operation.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt as _;
use millrace_model::ports::ChangeError;
use millrace_model::router::{ConfigureError, InvalidComponent, PlanError, Rejection};
use millrace_model::{EarlyRejection, Problem, Refusal, Unavailable, limit, problem};

/// Where the configuration of a plugin stands in a subscription.
const PLUGIN_CONFIG: &str = "/plugin/config";

/// Why a request, or one event of a request, was refused. It keeps the cause, so that each protocol
/// can word its own response; [`ServiceError::to_declined`] has the native wording.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ServiceError {
    /// The rules say no.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// A group cannot do it now.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// One thing is wrong with the request.
    #[error("{}", .0.detail)]
    Problem(Problem),
    /// The same request is allowed after this time.
    #[error("{}", .0.detail)]
    Later(Problem, Duration),
    /// Things are wrong with a document of the request: at least one.
    #[error("{}", .0.first().map_or("the document is invalid", |problem| &problem.detail))]
    Problems(Vec<Problem>),
    /// No plan could be made for any of the events.
    #[error(transparent)]
    Planning(#[from] PlanError),
    /// The plan of an event refuses it.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The bytes are not a plugin, or cannot be compiled now.
    #[error(transparent)]
    Component(#[from] InvalidComponent),
    /// A plugin does not take its configuration.
    #[error(transparent)]
    Configuration(#[from] ConfigureError),
    /// The members of the cluster were not changed.
    #[error(transparent)]
    Members(#[from] ChangeError),
    /// The node does as much as it may: try again later.
    #[error("{0}")]
    Overloaded(&'static str),
    /// The request met a bug of the broker, which the log tells of.
    #[error("internal error in the broker")]
    Bug,
}

impl ServiceError {
    /// A bug, met where the request can still be answered.
    #[must_use]
    pub fn bug(detail: &str) -> Self {
        tracing::error!(detail, "a request failed with an internal error");
        Self::Bug
    }

    /// Runs background work, and turns a panic into an error, so that its caller gets a result.
    pub(crate) async fn caught<T>(work: impl Future<Output = Result<T, Self>>) -> Result<T, Self> {
        let done = AssertUnwindSafe(work).catch_unwind().await;
        done.unwrap_or_else(|_| Err(Self::bug("a background task panicked")))
    }

    /// Prefixes the error's pointers with `pointer`, the place of the checked part in its document.
    #[must_use]
    pub fn below(self, pointer: &str) -> Self {
        match self {
            Self::Problem(problem) => Self::Problems(problem::below(pointer, vec![problem])),
            Self::Problems(problems) => Self::Problems(problem::below(pointer, problems)),
            Self::Configuration(_) => {
                let mut declined = self.to_declined();
                declined.pointer = declined.pointer.map(|inner| format!("{pointer}{inner}"));
                declined.errors = problem::below(pointer, declined.errors);
                Refusal::EarlyRejection(Box::new(declined)).into()
            }
            other => other,
        }
    }

    /// One thing that is wrong with the request: at a JSON Pointer into the body, or in the header
    /// or parameter of that name.
    #[must_use]
    pub fn problem(pointer: &str, code: &str, detail: impl Into<String>) -> Self {
        Self::Problem(Problem::new(pointer, code, detail))
    }

    /// Refuses a document that has problems.
    ///
    /// # Errors
    /// [`ServiceError::Problems`].
    pub fn check(problems: Vec<Problem>) -> Result<(), Self> {
        if problems.is_empty() {
            return Ok(());
        }
        Err(Self::Problems(problems))
    }

    /// Refuses a number out of range.
    ///
    /// # Errors
    /// `out_of_range`.
    pub fn check_range(pointer: &str, value: u64, min: u64, max: u64) -> Result<(), Self> {
        if (min..=max).contains(&value) {
            return Ok(());
        }
        let detail = format!("must be {min} to {max}, got {value}");
        Err(Self::Problems(vec![Problem::new(
            pointer,
            "out_of_range",
            detail,
        )]))
    }

    /// The stable code (`broker/docs/reference/api.md`).
    #[must_use]
    pub fn code(&self) -> &str {
        match self {
            // The catalog changed at every attempt.
            Self::Refused(Refusal::StalePlan(_)) => "not_ready",
            Self::Refused(refusal) => refusal.code(),
            Self::Unavailable(cause) => unavailable(cause),
            Self::Problem(problem) | Self::Later(problem, _) => &problem.code,
            Self::Problems(problems) => problems.first().map_or("internal", |first| &first.code),
            Self::Rejected(rejection) => rejection.code(),
            Self::Overloaded(_)
            | Self::Planning(PlanError::Overloaded | PlanError::MemorySpent(_))
            | Self::Component(InvalidComponent::Overloaded) => "overloaded",
            Self::Planning(PlanError::FuelSpent(_)) => "plugin_overloaded",
            Self::Planning(PlanError::Unavailable(_))
            | Self::Component(InvalidComponent::Unavailable(_))
            | Self::Configuration(ConfigureError::Unavailable(_)) => "plugin_unavailable",
            Self::Component(InvalidComponent::TooLarge { .. }) => "component_too_large",
            Self::Component(InvalidComponent::Invalid(_)) => "invalid_component",
            Self::Configuration(_) => "plugin_refused_config",
            Self::Members(cause) => members(cause),
            Self::Bug => "internal",
        }
    }

    /// Returns the error as a client gets it, and as it is recorded under an idempotency key.
    #[must_use]
    pub fn to_declined(&self) -> EarlyRejection {
        let mut declined = EarlyRejection {
            code: self.code().to_owned(),
            detail: problem::excerpt(self.to_string()),
            pointer: None,
            errors: Vec::new(),
        };

        match self {
            Self::Refused(Refusal::EarlyRejection(declined)) => return (**declined).clone(),
            Self::Problem(problem) | Self::Later(problem, _) => {
                declined.pointer = Some(problem.pointer.clone());
            }
            Self::Problems(problems) => declined.errors.clone_from(problems),
            Self::Rejected(Rejection::ByAdmission(problem)) => {
                declined.errors.push(problem.clone());
            }
            Self::Configuration(ConfigureError::Refused(problems)) if !problems.is_empty() => {
                declined.errors = in_plugin_config(problems.clone());
                declined.detail.clone_from(&declined.errors[0].detail);
            }
            Self::Configuration(ConfigureError::Refused(_) | ConfigureError::Failed(_)) => {
                declined.pointer = Some(PLUGIN_CONFIG.to_owned());
            }
            _ => {}
        }

        declined.errors.truncate(limit::PROBLEMS_MAX);
        if let Some(first) = declined.errors.first() {
            declined.pointer = Some(first.pointer.clone());
        }
        declined.pointer = declined.pointer.filter(|pointer| !pointer.is_empty());
        declined
    }

    /// Moves the pointers of an error about a plugin from `/plugin` to `place`, where the request
    /// has that plugin.
    pub(crate) fn at_plugin(self, place: &str) -> Self {
        let has_pointers = matches!(
            self,
            Self::Problem(_) | Self::Problems(_) | Self::Configuration(_)
        );
        if !has_pointers || place == "/plugin" {
            return self;
        }

        let mut declined = self.to_declined();
        let errors = declined.errors.iter_mut().map(|error| &mut error.pointer);
        for pointer in declined.pointer.iter_mut().chain(errors) {
            let rest = pointer.strip_prefix("/plugin");
            if let Some(rest) = rest.filter(|rest| rest.is_empty() || rest.starts_with('/')) {
                *pointer = format!("{place}{rest}");
            }
        }
        Refusal::EarlyRejection(Box::new(declined)).into()
    }
}

fn unavailable(cause: &Unavailable) -> &'static str {
    match cause {
        Unavailable::Overloaded => "overloaded",
        Unavailable::TooLarge { .. } => "plans_too_large",
        Unavailable::NoQuorum => "no_quorum",
        Unavailable::NotReady(_) => "not_ready",
        Unavailable::OutcomeUnknown => "outcome_unknown",
        Unavailable::StorageFull => "storage_full",
        Unavailable::Fault(_) => "storage_fault",
    }
}

fn members(cause: &ChangeError) -> &'static str {
    match cause {
        ChangeError::NotFound(_) => "node_not_found",
        ChangeError::Conflict(_) => "cluster_conflict",
        ChangeError::Unreachable(_) => "node_unreachable",
        ChangeError::Unavailable(_) => "no_quorum",
    }
}

/// Problems of a plugin's configuration, as problems of its subscription.
pub(crate) fn in_plugin_config(problems: Vec<Problem>) -> Vec<Problem> {
    problem::below(PLUGIN_CONFIG, problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_declined_error_has_the_first_pointer_and_all_problems() {
        let problem = |pointer: &str| Problem::new(pointer, "out_of_range", "must be 1 to 2");
        let told = ServiceError::Problems(vec![problem("/a"), problem("/b")]).to_declined();
        assert_eq!(
            (told.code.as_str(), told.pointer.as_deref()),
            ("out_of_range", Some("/a"))
        );
        assert_eq!(told.errors.len(), 2);
        let refused = ConfigureError::Refused(vec![problem("/rules/0")]);
        let told = ServiceError::Configuration(refused).to_declined();
        assert_eq!(told.code, "plugin_refused_config");
        assert_eq!(told.pointer.as_deref(), Some("/plugin/config/rules/0"));
        let refused = ConfigureError::Refused(vec![problem("/rules/0")]);
        let told = ServiceError::Configuration(refused)
            .below("/admission")
            .to_declined();
        assert_eq!(told.code, "plugin_refused_config");
        let place = "/admission/plugin/config/rules/0";
        assert_eq!(told.pointer.as_deref(), Some(place));
        assert_eq!(told.errors[0].pointer, place);
        let whole =
            ServiceError::problem("", "empty_batch", "a batch must have an event").to_declined();
        assert_eq!((whole.pointer, whole.errors.len()), (None, 0));
    }

    #[test]
    fn a_recorded_error_is_returned_unchanged() {
        let told =
            ServiceError::problem("/data", "schema_violation", "must be a number").to_declined();
        let again = ServiceError::Refused(Refusal::EarlyRejection(Box::new(told.clone())));
        assert_eq!(again.to_declined(), told);
        assert_eq!(again.code(), "schema_violation");
    }
}
