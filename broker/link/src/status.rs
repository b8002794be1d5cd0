//! Records what a link does, for the reports of the node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use millrace_model::Account;
use millrace_model::catalog::Link;
use millrace_model::config::link::{Activity, Cause};
use millrace_model::observe::push_status::PushStatus;
use millrace_service::Context;

/// The parts of a link that fail independently. The first error in this order is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    /// The local topic or queue of an inbound link.
    Destination,
    Remote,
    /// A message that stays at its source, and will come again.
    Message,
    /// The periodic look at the remote queue.
    Monitor,
}

/// The reporter of one task.
pub(crate) struct Status {
    node: Arc<PushStatus>,
    link: Arc<Link>,
    context: Context,
    errors: Mutex<BTreeMap<Part, Cause>>,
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
    pub(crate) fn set(&self, part: Part, error: Option<&Cause>) {
        let mut errors = self.errors.lock().unwrap_or_else(PoisonError::into_inner);
        let before = errors.remove(&part);
        if let Some(error) = error {
            if before.as_ref().is_none_or(|it| it.code != error.code) {
                let (code, detail) = (&error.code, &error.detail);
                tracing::warn!(link = %self.link.name, code, detail, "a link fails; retrying");
            }
            let since = before
                .and_then(|it| it.since)
                .or(Some(self.context.clock().now()));
            errors.insert(
                part,
                Cause {
                    since,
                    ..error.clone()
                },
            );
        }
        let version = Some(self.link.settings.version);
        // The task of an earlier version may still be finishing.
        self.update(|it| {
            if it.running <= version {
                (it.running, it.error) = (version, errors.values().next().cloned());
            }
        });
    }
}

impl Drop for Status {
    fn drop(&mut self) {
        self.update(|it| {
            it.running.take_if(|it| *it == self.link.settings.version);
        });
    }
}
