//! The handler, which reports its calls and does what `finish` says.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use millrace_client::{CancellationToken, Client, Failure, Message};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::json::{Command, show};
use crate::{Fault, enqueue, plain_call};

/// The calls of the handler that wait for their `finish`.
#[derive(Default)]
pub struct Calls {
    count: AtomicU64,
    waiting: Mutex<HashMap<u64, oneshot::Sender<Command>>>,
}

impl Calls {
    fn waiting(&self) -> MutexGuard<'_, HashMap<u64, oneshot::Sender<Command>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reports a call with these fields, and waits for its `finish`.
    async fn report(
        &self,
        mut line: Value,
        cancellation: &CancellationToken,
    ) -> Result<Command, Failure> {
        let number = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        let (sender, mut finish) = oneshot::channel();
        self.waiting().insert(number, sender);

        line["call"] = number.into();
        println!("{line}");

        tokio::select! {
            command = &mut finish => return Ok(command?),
            () = cancellation.cancelled() => println!("{}", json!({"cancelled": number})),
        }
        Ok(finish.await?)
    }

    pub fn finish(&self, command: Command) -> Result<(), Fault> {
        let sender = self.waiting().remove(&command.call).ok_or("no such call")?;
        // The library may have dropped the handler since its cancellation.
        let _ = sender.send(command);
        Ok(())
    }
}

#[derive(Clone)]
pub struct Handler {
    pub calls: Arc<Calls>,
    pub client: Client,
    pub queue: String,
}

impl Handler {
    pub async fn handle(self, message: Message) -> Result<(), Failure> {
        let line = json!({"message": show(&message)});
        let finish = self.calls.report(line, &message.cancellation).await?;
        self.end(finish, &[message]).await
    }

    pub async fn handle_batch(self, messages: Vec<Message>) -> Result<(), Failure> {
        let shown: Vec<_> = messages.iter().map(show).collect();
        let line = json!({"messages": shown});
        let finish = self.calls.report(line, &messages[0].cancellation).await?;
        self.end(finish, &messages).await
    }

    async fn end(&self, finish: Command, messages: &[Message]) -> Result<(), Failure> {
        for step in finish.steps {
            self.take_step(step).await?;
        }

        let reason = finish.reason.unwrap_or_default();
        let delay = finish.delay.map(Duration::from_secs);
        let is_named = |message: &&Message| finish.names.as_ref() == Some(&message.id);
        let outcome = match (finish.outcome.as_str(), messages.iter().find(is_named)) {
            ("fail", _) => Err(std::io::Error::other(reason).into()),
            ("retry", _) => Err(Failure::retry(reason, delay)),
            ("reject", Some(message)) => Err(Failure::reject_message(message, reason)),
            ("reject", None) => Err(Failure::reject(reason)),
            _ => Ok(()),
        };

        // No error can have a `Failure` as its source. That of a subtask is inside its result.
        if finish.wrapped {
            return tokio::spawn(async { outcome }).await?;
        }
        outcome
    }

    /// A future does nothing until it is polled, so this awaits the least that makes the call.
    async fn take_step(&self, mut step: Command) -> Result<(), Fault> {
        if step.op != "publish" {
            step.queue = self.queue.clone();
            plain_call(self.client.clone(), step).await?;
            return Ok(());
        }

        let looks = step.look;
        let pending = enqueue(&self.client, step).await?;
        if looks {
            let _ = pending.await;
        }
        Ok(())
    }
}
