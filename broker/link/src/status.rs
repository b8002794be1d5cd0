//! Records what a link does, for the reports of the node.

use std::collections::BTreeMap;
use std::sync::Arc;

use millrace_model::Account;
use millrace_model::catalog::Link;
use millrace_model::config::link::{Activity, Cause};
use millrace_model::observe::push_status::PushStatus;
use millrace_service::Context;
use parking_lot::Mutex;

/// The parts of a link that fail independently. The first error in this order is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LinkComponent {
    /// The local topic or queue of an inbound link.
    Destination,
    Remote,
    /// A message that stays at its source, and will come again.
    Message,
    /// The periodic count of the remote queue.
    Monitor,
}

/// The reporter of one task.
pub(crate) struct Status {
    node: Arc<PushStatus>,
    link: Arc<Link>,
    context: Context,
    errors: Mutex<BTreeMap<LinkComponent, Cause>>,
}

impl Status {
    pub(crate) fn new(node: Arc<PushStatus>, link: Arc<Link>, context: Context) -> Self {
        Self {
            node,
            link,
            context,
            errors: Mutex::default(),
        }
    }

    /// Changes the link's entry in the node's report, and creates it if necessary.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Activity)) {
        let new = || Activity {
            started_at: self.context.clock().now(),
            ..Activity::default()
        };
        change(
            self.node
                .links
                .lock()
                .entry(self.link.id(Account::DEFAULT))
                .or_insert_with(new),
        );
    }

    /// Records the error of a part, or with `None` that the part works.
    pub(crate) fn set(&self, part: LinkComponent, error: Option<&Cause>) {
        let mut errors = self.errors.lock();
        let previous = errors.remove(&part);

        if let Some(error) = error {
            // A repeated error is logged only once.
            if previous
                .as_ref()
                .is_none_or(|previous| previous.code != error.code)
            {
                let Cause { code, detail, .. } = error;
                tracing::warn!(link = %self.link.name, code, detail, "a link fails; retrying");
            }

            let since = previous
                .and_then(|previous| previous.since)
                .or(Some(self.context.clock().now()));
            errors.insert(
                part,
                Cause {
                    since,
                    ..error.clone()
                },
            );
        }

        // The task of an earlier version may still be finishing, and must not replace this report.
        let version = Some(self.link.settings.version);
        self.update(|activity| {
            if activity.running <= version {
                activity.running = version;
                activity.error = errors.values().next().cloned();
            }
        });
    }
}

impl Drop for Status {
    fn drop(&mut self) {
        self.update(|activity| {
            if activity.running == Some(self.link.settings.version) {
                activity.running = None;
            }
        });
    }
}
