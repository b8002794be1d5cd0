//! Copies the tables of lookups. Secrets cannot be read, so they are listed for the user to set.

use anyhow::Result;

use super::item;
use super::plan::Plan;
use super::report::Report;
use super::source::Source;
use super::target::Target;
use crate::client::lookups::LookupVersion;
use crate::output;

/// Copies the versions that one account of the target lacks.
pub(super) struct LookupTransfer<'a> {
    pub(super) source: &'a mut Source,
    pub(super) target: &'a mut Target,
    pub(super) plan: &'a mut Plan,
    /// The prefix of the account's resources in reports.
    pub(super) prefix: &'a str,
}

impl LookupTransfer<'_> {
    pub(super) async fn run(mut self, report: &mut Report) -> Result<()> {
        for stored in std::mem::take(&mut self.plan.lookups) {
            let LookupVersion { name, version, .. } = &stored;
            let resource = format!("lookup {}{name}@{version}", self.prefix);

            if stored.is_secret {
                let push = format!("millrace lookup push {name} FILE --secret --version {version}");
                report.omit(
                    resource,
                    format!("it is secret: set it in the target with `{push}`"),
                );
                self.skip_users(&stored, "must be set in the target first", report);
                continue;
            }

            output::eprint_line(&format!("copying {resource}"));
            match self.copy_table(name, version).await {
                Ok(()) => report.created.push(resource),
                Err(error) => {
                    report.fail(resource, error)?;
                    self.skip_users(&stored, "was not copied", report);
                }
            }
        }
        Ok(())
    }

    async fn copy_table(&mut self, name: &str, version: &str) -> Result<()> {
        let lines = self.source.table(name, version).await?;
        self.target.put_table(name, version, lines).await
    }

    /// Reports the resources that pin a version which the target lacks, instead of creating them.
    fn skip_users(&mut self, stored: &LookupVersion, why: &str, report: &mut Report) {
        let lookup = format!("{}@{}", stored.name, stored.version);
        for change in self
            .plan
            .changes
            .extract_if(.., |change| change.pins(&lookup))
        {
            let resource = item::resource(&change.kind, self.prefix, &change.name);
            report.add_failure(resource, format!("its lookup {lookup} {why}"));
        }
    }
}
