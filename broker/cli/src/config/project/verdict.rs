//! The broker's verdict on a change, and the advice that the command adds to it.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::impact::Report;
use super::outcomes::Outcomes;
use super::strategy::Strategy;

/// Its JSON form leaves out the members' reports, which quote events.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Verdict {
    /// The members, as in `subscription/orders/route`.
    #[serde(skip_deserializing)]
    pub(super) resources: Vec<String>,
    pub(super) rollout: Strategy,
    pub(super) objections: Vec<Remark>,
    pub(super) warnings: Vec<Remark>,
    pub(super) impact: Outcomes,
    #[serde(skip_serializing)]
    pub(super) members: Vec<MemberVerdict>,
    pub(super) self_contained: bool,
    pub(super) hand_over: Vec<String>,
    pub(super) redo: bool,
    #[serde(default)]
    pub(super) queues: Vec<CoupledQueue>,
    /// Identifies the routing that was judged. Brokers up to release 0.5.0 omit it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) revision: Option<u64>,
}

/// A queue whose delay or push URL changes together with a rule.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CoupledQueue {
    pub(super) queue: String,
    /// The index of a member that feeds it.
    pub(super) member: usize,
}

impl Verdict {
    /// Explains the switch to a new secret. Its redo would replace every earlier pseudonym.
    pub(super) fn note_new_secret(&mut self) {
        let own_rollouts = self
            .members
            .iter_mut()
            .filter_map(|member| member.rollout.as_mut());
        for rollout in own_rollouts.chain([&mut self.rollout]) {
            rollout.text +=
                ", because a trial of a new secret would give one person two pseudonyms";
        }
        self.redo = false;
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct MemberVerdict {
    /// Whether it is written after the promotion.
    pub(super) apart: bool,
    /// The options of its own deployment.
    pub(super) rollout: Option<Strategy>,
    pub(super) report: Option<Report>,
}

/// An objection or a warning.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Remark {
    pub(super) code: String,
    /// The index of the member that it concerns.
    pub(super) member: usize,
    detail: String,
    /// The words that override it.
    accept: Vec<String>,
}

/// Something that a reviewer should see, and that does not stop an apply.
#[derive(Debug, Serialize)]
pub(super) struct Warning {
    pub(super) code: String,
    pub(super) detail: String,
}

impl Remark {
    /// Describes an objection, and the ways around it.
    pub(super) fn with_advice(&self, has_file: bool, is_trial: bool) -> String {
        let detail = &self.detail;
        let mut flag = format!("`--accept {}`", self.accept.join(" "));
        if is_trial && self.code == "guard_exceeded" {
            flag += " together with `--now`, since the guard of a trial keeps its limits";
        }
        match self.code.as_str() {
            "consent_needed" => format!(
                "{detail}: allow them with `rollout: {{accept: {}}}`",
                json!(self.accept)
            ),
            "guard_exceeded" if has_file => format!(
                "{detail}: fix the version, raise `failures_percent` or `drift_percent` in \
                 `rollout.guard`, set `rollout: switch`, or add {flag}"
            ),
            "outage" => format!("{detail}: if that is intended, add {flag}"),
            _ => format!("{detail}; or add {flag}"),
        }
    }

    pub(super) fn to_warning(&self, is_trial: bool) -> Warning {
        let Self { code, detail, .. } = self;
        let detail = match code.as_str() {
            "guard_exceeded" if is_trial => format!(
                "{code}, as accepted: {detail}; the guard still rolls back at its limits, unless \
                 `rollout.guard` raises them or `--now` skips the trial"
            ),
            _ if !self.accept.is_empty() => format!("{code}, as accepted: {detail}"),
            "mixed" => format!("{code}: {detail}"),
            "exposed" => format!("{detail}; `apply --now` removes them at once"),
            _ => detail.clone(),
        };
        Warning {
            code: code.clone(),
            detail,
        }
    }
}
