//! Plain receives, which lose nothing when their futures are dropped.
//!
//! The request runs on the client's thread. If its caller goes away, it is parked for the next
//! call with the same arguments. If none comes, it is ended, and its messages are released.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::error::{Error, Result};
use crate::leases::Leases;
use crate::message::Message;
use crate::retry::{Retries, seconds};
use crate::sync::lock;
use crate::verdict::Verdict;
use crate::worker::Workers;

/// Short, since the leases of a parked response are running.
const PARKING_TIME: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Arguments {
    pub(crate) max: usize,
    pub(crate) wait: Duration,
    pub(crate) lease: Option<Duration>,
}

struct Receive {
    leases: Leases,
    arguments: Arguments,
    task: JoinHandle<Result<Vec<Message>>>,
    hang_up: CancellationToken,
}

/// The receives of a client that have no caller.
pub(crate) struct Receives {
    workers: Workers,
    parked: Mutex<BTreeMap<u64, Receive>>,
    next: AtomicU64,
}

/// Parks its receive if it is dropped before the result.
struct Awaited<'a>(&'a Arc<Receives>, Option<Receive>);

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        if let Some(receive) = self.1.take() {
            self.0.park(receive);
        }
    }
}

impl Receives {
    pub(crate) fn new(workers: Workers) -> Self {
        Self {
            workers,
            parked: Mutex::default(),
            next: AtomicU64::new(0),
        }
    }

    pub(crate) async fn receive(
        self: &Arc<Self>,
        leases: &Leases,
        arguments: Arguments,
    ) -> Result<Vec<Message>> {
        let (began, mut wait) = (Instant::now(), arguments.wait);
        if let Some(parked) = self.adopt(leases, arguments) {
            let messages = self.result(parked).await?;
            if !messages.is_empty() {
                return Ok(messages);
            }
            wait = wait.saturating_sub(began.elapsed());
        }
        let hang_up = CancellationToken::new();
        let shortened = Arguments { wait, ..arguments };
        let work = fetch(leases.clone(), shortened, hang_up.clone());
        let receive = Receive {
            leases: leases.clone(),
            arguments,
            task: leases.transport.background.spawn(work),
            hang_up,
        };
        self.result(receive).await
    }

    fn adopt(&self, leases: &Leases, arguments: Arguments) -> Option<Receive> {
        let fits = |it: &Receive| it.arguments == arguments && it.leases.path == leases.path;
        let mut parked = lock(&self.parked);
        let number = *parked.iter().find(|(_, it)| fits(it))?.0;
        parked.remove(&number)
    }

    async fn result(self: &Arc<Self>, receive: Receive) -> Result<Vec<Message>> {
        let mut awaited = Awaited(self, None);
        let result = (&mut awaited.1.insert(receive).task).await;
        awaited.1 = None;
        result.unwrap_or_else(|it| Err(Error::unanswered(it.to_string())))
    }

    fn park(self: &Arc<Self>, receive: Receive) {
        let (number, this) = (self.next.fetch_add(1, Relaxed), self.clone());
        let leases = receive.leases.clone();
        lock(&self.parked).insert(number, receive);
        let expire = async move {
            let _ = timeout(PARKING_TIME, this.workers.closing.cancelled()).await;
            let Some(receive) = lock(&this.parked).remove(&number) else {
                return;
            };
            let leases = receive.leases.clone();
            if let Err(error) = release(receive).await {
                leases.warn("a dropped receive may have left messages leased", error);
            }
        };
        // `close` waits for the release.
        let expire = self.workers.tasks.track_future(expire);
        leases.transport.background.spawn(expire);
    }
}

async fn release(receive: Receive) -> Result<()> {
    receive.hang_up.cancel();
    let result = receive.task.await;
    let messages = result.map_err(|it| Error::unanswered(it.to_string()))??;
    let receipts = messages.into_iter().map(|it| it.receipt).collect();
    let leases = receive.leases;
    let mut retries = Retries::until(Instant::now() + leases.transport.timeout, true);
    let released = leases.settle(&Verdict::Release, receipts, &mut retries);
    released.await.map(drop)
}

/// Receives, with retries. After `hang_up`, it only finds out what it has leased.
async fn fetch(leases: Leases, it: Arguments, hang_up: CancellationToken) -> Result<Vec<Message>> {
    let waits = !it.wait.is_zero();
    let mut fields = json!({
        "max": it.max,
        "wait_seconds": seconds(it.wait),
        "visibility_seconds": it.lease.map(seconds),
        "attempt": waits.then(|| uuid::Uuid::new_v4().to_string()),
    });
    let has_left = Arc::new(AtomicBool::new(false));
    if !waits {
        // Without a name it cannot be repeated, so an attempt is never interrupted.
        return attempts(&leases, &fields, it.wait, &has_left, &hang_up).await;
    }
    let never = CancellationToken::new();
    let poll = attempts(&leases, &fields, it.wait, &has_left, &never);
    match hang_up.run_until_cancelled(poll).await {
        Some(result) => result,
        None if has_left.load(Relaxed) => {
            fields["wait_seconds"] = 0.into();
            attempts(&leases, &fields, Duration::ZERO, &has_left, &never).await
        }
        None => Ok(Vec::new()),
    }
}

/// Makes no further attempt after `give_up`.
async fn attempts(
    leases: &Leases,
    fields: &Value,
    wait: Duration,
    has_left: &Arc<AtomicBool>,
    give_up: &CancellationToken,
) -> Result<Vec<Message>> {
    let mut retries = Retries::until(Instant::now() + leases.transport.timeout + wait, false);
    loop {
        let error = match leases.receive(fields.clone(), has_left.clone()).await {
            Ok(it) => return Ok(it.messages.into_iter().map(Message::new).collect()),
            Err(error) => error,
        };
        match give_up.run_until_cancelled(retries.after(&error)).await {
            Some(paused) => paused?,
            None => return Err(error),
        }
    }
}
