//! [`CompileQueue`]: the order in which components are compiled.

use tokio::sync::{Semaphore, SemaphorePermit};

/// One compilation at a time, in the order of arrival. Only one upload is in the queue at a time,
/// so a stored version waits for one upload at most. A large component takes a core for half a
/// minute, so small components have a separate queue.
pub(crate) struct CompileQueue {
    turn: Semaphore,
    upload: Semaphore,
}

/// A permit to compile, which is released on drop.
pub(crate) struct Turn<'l> {
    _turn: SemaphorePermit<'l>,
    _upload: Option<SemaphorePermit<'l>>,
}

impl Default for CompileQueue {
    fn default() -> Self {
        Self {
            turn: Semaphore::new(1),
            upload: Semaphore::new(1),
        }
    }
}

impl CompileQueue {
    /// Waits for a turn.
    pub(crate) async fn turn(&self, is_upload: bool) -> Turn<'_> {
        let _upload = if is_upload {
            Some(acquire(&self.upload).await)
        } else {
            None
        };
        let _turn = acquire(&self.turn).await;
        Turn { _turn, _upload }
    }
}

async fn acquire(semaphore: &Semaphore) -> SemaphorePermit<'_> {
    let permit = semaphore.acquire().await;
    permit.expect("the semaphores of a lane are never closed")
}
