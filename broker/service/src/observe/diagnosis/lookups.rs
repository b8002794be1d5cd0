//! The findings for lookups: secrets that a node cannot unseal, and several versions in force.

use std::collections::BTreeSet;

use millrace_model::Advice;
use millrace_model::auth::access::Kind;
use millrace_model::catalog::{LookupUse, PinRole};
use millrace_model::config::lookup::{LookupVersion, sealing_key_of};
use millrace_model::observe::finding::{Cause, Evidence, Finding, ResourceFinding, Severity};

use super::attention::{DiagnosisContext, EXAMINED_MAX, ExaminedFindings};
use super::findings::finding;
use crate::Observe;
use crate::auth::access::Resource;

/// Most versions that a finding names.
const NAMED_MAX: usize = 5;

impl Observe<'_> {
    pub(super) async fn examine_lookups(self, scope: DiagnosisContext<'_>) -> ExaminedFindings {
        let mut uses = scope.catalog.lookup_uses();
        uses.retain(|usage| {
            let lookup = Resource::Lookup(usage.lookup.as_str());
            self.auth().may_get(scope.principal, lookup)
        });

        let mut findings = self.unreadable_secrets(scope, &uses).await;
        let by_lookup = uses.chunk_by(|one, next| one.lookup == next.lookup);
        findings.extend(by_lookup.filter_map(|uses| self.versions_differ(uses)));

        let omitted = findings.split_off(findings.len().min(EXAMINED_MAX));
        (findings, omitted.len())
    }

    async fn unreadable_secrets(
        self,
        scope: DiagnosisContext<'_>,
        uses: &[LookupUse<'_>],
    ) -> Vec<ResourceFinding> {
        let pins = BTreeSet::from_iter(uses.iter().map(|usage| (usage.lookup, usage.version)));
        let mut secrets = Vec::from_iter(
            pins.into_iter()
                .filter_map(|(name, version)| scope.catalog.lookup(name, version))
                .filter(|lookup| lookup.is_secret()),
        );
        secrets.sort_by_key(|secret| sealing_key_of(&secret.digest));

        // The nodes are asked once for each sealing key, of which there are few.
        let mut findings = Vec::new();
        let by_key = secrets
            .chunk_by(|one, next| sealing_key_of(&one.digest) == sealing_key_of(&next.digest));
        for same_key in by_key {
            let nodes = self.catalog().nodes_by_key(&same_key[0].digest, false);
            let nodes = nodes.await;
            if !nodes.is_empty() {
                findings.extend(same_key.iter().map(|secret| unreadable(secret, &nodes)));
            }
        }
        findings
    }

    /// `uses` are all those of one lookup.
    fn versions_differ(self, uses: &[LookupUse<'_>]) -> Option<ResourceFinding> {
        let current = uses.iter().filter(|usage| usage.role == PinRole::Current);
        let versions = BTreeSet::from_iter(current.map(|usage| usage.version));
        if versions.len() < 2 {
            return None;
        }

        let name = uses[0].lookup.as_str();
        let names = Vec::from_iter(versions.iter().take(NAMED_MAX).map(ToString::to_string));
        let text = format!(
            "{} versions of the lookup are in force, so its users can disagree about an event.",
            versions.len()
        );
        let advice = Advice::new(
            "{} shows the users of each. A push with `--deploy` moves them all to one version.",
            [self.command("lookup show", &[name])],
        );
        let evidence = Evidence {
            names,
            ..Evidence::default()
        };
        let found = finding(Cause::LookupVersionsDiffer, Severity::Info, text, evidence);
        Some(about_lookup(found.with(advice), name.to_owned()))
    }
}

fn unreadable(secret: &LookupVersion, nodes: &[u64]) -> ResourceFinding {
    let names = Vec::from_iter(nodes.iter().map(u64::to_string));
    let text = format!(
        "The shared secret that has sealed this lookup is missing on node {}. Its users stop \
         there, at the latest after a restart.",
        names.join(" and node ")
    );
    let advice = "Add that secret to the `--shared-secrets` file of every node. If it is lost, \
                  push the lookup again with the same content and version.";
    let evidence = Evidence {
        names,
        ..Evidence::default()
    };
    let found = finding(Cause::LookupUnreadable, Severity::Bad, text, evidence);
    about_lookup(found.with(advice), secret.label())
}

fn about_lookup(finding: Finding, name: String) -> ResourceFinding {
    ResourceFinding {
        kind: Kind::Lookup.word(),
        name,
        finding,
    }
}
