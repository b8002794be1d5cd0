//! The findings for keys that are in use, and expire soon or have expired.

use millrace_model::observe::finding::{Cause, Evidence, ResourceFinding, Severity};
use millrace_model::observe::metric::Object;
use millrace_model::{Advice, CliCommand};

use super::attention::{DiagnosisContext, EXAMINED_MAX, ExaminedFindings};
use super::findings::finding;
use crate::Observe;
use crate::auth::access::Resource;
use crate::observe::reports::keys::ExpiringKey;

const DAY_SECONDS: u64 = 86_400;

impl Observe<'_> {
    pub(super) fn examine_keys(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        let mut findings = Vec::new();
        for expiring in self.expiring_keys(scope.catalog) {
            let user = Resource::User(expiring.key.user.as_str());
            if self.auth().may_get(scope.principal, user) {
                findings.push(self.key_finding(&expiring));
            }
        }

        findings.sort_by_key(|key| key.finding.severity);
        let omitted = findings.split_off(findings.len().min(EXAMINED_MAX));
        let refused = omitted
            .iter()
            .filter(|key| key.finding.severity == Severity::Warn);
        (findings, refused.count())
    }

    /// Only a refused request fails the doctor: a short-lived key is always about to expire.
    fn key_finding(self, expiring: &ExpiringKey<'_>) -> ResourceFinding {
        let ExpiringKey {
            key,
            expires_at,
            used_at,
        } = *expiring;
        let seconds_left = expires_at.since(self.context.clock().now()).div_ceil(1_000);
        let is_refused = used_at >= expires_at;
        let severity = if is_refused {
            Severity::Warn
        } else {
            Severity::Info
        };
        let state = match seconds_left {
            _ if is_refused => format!("has expired, and was last refused at {used_at}"),
            0 => format!("has expired, and was last used at {used_at}"),
            1..=DAY_SECONDS => "is in use, and expires within a day".to_owned(),
            _ => format!(
                "is in use, and expires in {} days",
                seconds_left.div_ceil(DAY_SECONDS)
            ),
        };

        let user = key.user.as_str();
        let id = key.id.to_string();
        let text = format!("key {id} of user {user} {state}");
        let command = |words| CliCommand::new(words).account(self.context.account());
        let fix = Advice::new(
            "Deploy a new key with the same restriction, then run {}. {} shows the user's keys.",
            [
                command("key delete").operands(&[user, &id]),
                command("key list").operands(&[user]),
            ],
        );
        let evidence = Evidence {
            seconds: Some(seconds_left),
            names: vec![id],
            ..Evidence::default()
        };
        finding(Cause::KeyEnds, severity, text, evidence)
            .with(fix)
            .about(Object::User, user)
    }
}
