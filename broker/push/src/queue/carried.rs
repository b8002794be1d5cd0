//! Acknowledgements that go with the next receive, which saves a commit.

use millrace_model::Receipt;
use millrace_service::SettleAction;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::mpsc;

use crate::settler::Done;

/// Collects the receipts of accepted messages, but only while a receive waits for a free request.
#[derive(Default)]
pub(super) struct Collector(Mutex<Option<Vec<Receipt>>>);

impl Collector {
    pub(super) fn open<'a>(&'a self, done: &'a mpsc::Sender<Done>) -> Carried<'a> {
        *self.lock() = Some(Vec::new());
        Carried {
            collector: self,
            done,
            receipts: Vec::new(),
        }
    }

    /// Returns whether the next receive takes the receipt.
    pub(super) fn offer(&self, receipt: Receipt) -> bool {
        self.lock().as_mut().map(|all| all.push(receipt)).is_some()
    }

    fn lock(&self) -> MutexGuard<'_, Option<Vec<Receipt>>> {
        self.0.lock()
    }
}

/// Hands its remaining receipts to the settler when it is dropped.
pub(super) struct Carried<'a> {
    collector: &'a Collector,
    done: &'a mpsc::Sender<Done>,
    pub(super) receipts: Vec<Receipt>,
}

impl Carried<'_> {
    pub(super) fn close(&mut self) {
        self.receipts
            .extend(self.collector.lock().take().into_iter().flatten());
    }
}

impl Drop for Carried<'_> {
    fn drop(&mut self) {
        self.close();
        if !self.receipts.is_empty()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let receipts = std::mem::take(&mut self.receipts);
            let done = self.done.clone();
            runtime.spawn(async move {
                for receipt in receipts {
                    let _ = done
                        .send(Done {
                            receipt,
                            settling: SettleAction::Succeed,
                        })
                        .await;
                }
            });
        }
    }
}
