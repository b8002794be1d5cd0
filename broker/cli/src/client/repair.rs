//! Takes the steps of a redo or resend: shows their progress, keeps their rate, and waits for
//! obstacles to pass.

use std::time::{Duration, Instant};

use anyhow::Result;
use serde::Deserialize;
use serde_json::{Value, json};

use super::response::decode;
use super::{Client, Endpoint};
use crate::failure::{self, Problem, Verdict};
use crate::output;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Without a terminal, a long repair reports its progress this often.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The exit code of a repair that could not go on in time.
const UNFINISHED: u8 = 4;

/// The sums over the steps of one repair.
pub(crate) trait Sums {
    /// Adds the response to a step. Returns how much of it counts against the rate.
    fn add_step(&mut self, response: &Value) -> Result<u64>;

    /// Notes that a step may have had an effect whose counts are unknown.
    fn add_lost_response(&mut self);

    /// Explains an error that ends the repair. `has_begun` says whether a step has succeeded.
    fn explain(&self, error: anyhow::Error, has_begun: bool) -> anyhow::Error;

    /// Says that the repair has stopped at `obstacle`, and how to go on.
    fn unfinished(&self, obstacle: &str) -> String;
}

#[derive(Deserialize)]
struct Step {
    next: Option<String>,
    total: u64,
    processed: u64,
    obstacle: Option<String>,
}

/// How the steps are taken.
#[derive(Clone, Copy)]
pub(crate) struct Stepping {
    /// The label of the progress bar.
    pub(crate) verb: &'static str,
    pub(crate) per_second: Option<u32>,
    /// How long to wait without progress.
    pub(crate) patience: Duration,
}

impl Stepping {
    /// Posts `body` until a response has no `next`.
    pub(crate) async fn run(
        self,
        client: &mut Client,
        endpoint: &Endpoint,
        mut body: Value,
        sums: &mut impl Sums,
    ) -> Result<()> {
        let bar = output::progress(0, "events", self.verb);
        let mut advanced_at = Instant::now();
        let mut reported_at = Instant::now();
        let mut announced = None;

        loop {
            let began = Instant::now();
            let obstacle = match client.post(endpoint.clone(), &body).await {
                Ok(response) => {
                    let step: Step = decode(&response)?;
                    let pause = self.pause_after(bar.suspend(|| sums.add_step(&response))?);
                    bar.inc_length(step.total);
                    bar.inc(step.processed);

                    let Some(next) = step.next else {
                        bar.finish_and_clear();
                        return Ok(());
                    };
                    if bar.is_hidden() && reported_at.elapsed() >= PROGRESS_INTERVAL {
                        reported_at = Instant::now();
                        let total = bar.length().unwrap_or_default();
                        failure::note(&format!("read {} of {total} events", bar.position()));
                    }
                    tokio::time::sleep(pause.saturating_sub(began.elapsed())).await;
                    if step.processed > 0 {
                        advanced_at = Instant::now();
                    }
                    body["after"] = json!(next);
                    step.obstacle
                }
                Err(error) => Some(obstacle_in(error, &body, sums)?),
            };

            let Some(obstacle) = obstacle else { continue };
            if advanced_at.elapsed() >= self.patience {
                return Err(Verdict::new(UNFINISHED, sums.unfinished(&obstacle)).into());
            }
            if announced.as_ref() != Some(&obstacle) {
                bar.suspend(|| failure::note(&format!("waiting: {obstacle}")));
                announced = Some(obstacle);
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Returns how long a step must take that has done so much.
    fn pause_after(self, count: u64) -> Duration {
        match self.per_second {
            Some(rate) => Duration::from_millis(count * 1_000 / u64::from(rate)),
            None => Duration::ZERO,
        }
    }
}

/// Returns why a failed request is repeated after a pause.
fn obstacle_in(error: anyhow::Error, body: &Value, sums: &mut impl Sums) -> Result<String> {
    let has_begun = body.get("after").is_some();
    let status = error
        .downcast_ref::<Problem>()
        .map(|problem| problem.status);
    if status == Some(429) || failure::has_code(&error, "overloaded") {
        return Ok(error.to_string());
    }
    if failure::is_transient(&error) && (status.is_some() || has_begun) {
        sums.add_lost_response();
        return Ok(error.to_string());
    }
    Err(sums.explain(error, has_begun))
}
