//! `millrace erase`: shows what an erasure would delete, asks, and runs it to its end.

mod report;

use std::io::{IsTerminal, stderr, stdin};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::{ArgGroup, Args};

use super::find::filter_for;
use super::search::Conditions;
use crate::client::response::decode;
use crate::client::{Client, ClientArgs, Endpoint};
use crate::failure::{self, Usage, Verdict};
use crate::output::{self, Output};
use crate::resource::Fields;
use report::{Report, Step};

/// The exit code if something is left or was not searched.
const INCOMPLETE: u8 = 3;

/// How long one request is retried, for example while a queue moves or a leader is elected.
const RETRY_TIME: Duration = Duration::from_secs(60);

const RETRY_PAUSE: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
#[command(group(
    ArgGroup::new("wanted").required(true).args(["text", "policy", "tags", "keys", "sequence"])
))]
pub struct EraseArgs {
    /// The whole ID, subject, partitionkey or routingkey of the events
    #[arg(conflicts_with = "scope")]
    text: Option<String>,
    #[command(flatten)]
    conditions: Conditions,
    /// Erase these sequence numbers of one --topic or --queue
    #[arg(long, value_name = "N,…", value_delimiter = ',')]
    #[arg(conflicts_with_all = ["from_time", "to_time"])]
    sequence: Option<Vec<u64>>,
    /// Select only in these topics; their messages are erased in all queues [default: all]
    #[arg(long, value_name = "TOPIC,…", value_delimiter = ',')]
    topic: Vec<String>,
    /// Select only in these queues [default: all]
    #[arg(long, value_name = "QUEUE,…", value_delimiter = ',')]
    queue: Vec<String>,
    /// Also list what has this text, such as the person's address; repeat it for several
    #[arg(long, value_name = "TEXT")]
    mention: Vec<String>,
    /// Record this in the audit log, such as the number of a ticket
    #[arg(long, value_name = "TEXT")]
    reference: Option<String>,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
struct Consent {
    /// Only show what would be erased, and what would be left
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Do not ask
    #[arg(long, short)]
    yes: bool,
    /// Accept a selection that matches more than a tenth of a topic
    #[arg(long)]
    allow_broad: bool,
}

impl EraseArgs {
    pub(crate) async fn run(self) -> Result<()> {
        self.check()?;
        let (mut client, out) = self.client.open()?;

        let mut allow_broad = self.consent.allow_broad;
        if !self.consent.yes {
            let preview = self.run_to_end(&mut client, true, allow_broad).await?;
            if self.consent.dry_run || preview.is_empty() {
                return self.finish(&client, out, &preview);
            }

            ask(&preview, allow_broad)?;
            allow_broad |= preview.is_broad();
        }

        let report = self.run_to_end(&mut client, false, allow_broad).await?;
        self.finish(&client, out, &report)
    }

    fn check(&self) -> Result<(), Usage> {
        if self
            .text
            .as_ref()
            .is_some_and(|text| text.trim().is_empty())
        {
            return Err(Usage::new(
                "the selection is empty: TEXT must name the events",
            ));
        }
        if self.sequence.is_some() && self.topic.len() + self.queue.len() != 1 {
            return Err(Usage::new(
                "--sequence needs exactly one --topic or --queue",
            ));
        }
        Ok(())
    }

    fn mentions(&self) -> Vec<String> {
        let given = self.text.iter().chain(&self.mention).cloned();
        let mentions = Vec::from_iter(given);
        if mentions.is_empty() {
            return self.conditions.identifying_texts();
        }
        mentions
    }

    fn request(&self, dry_run: bool, allow_broad: bool) -> Fields {
        self.conditions
            .fields()
            .with("filter", filter_for(self.text.as_slice()))
            .with("sequences", self.sequence.as_ref())
            .with("topics", Some(&self.topic))
            .with("queues", Some(&self.queue))
            .with("mentions", Some(self.mentions()))
            .with("reference", self.reference.as_ref())
            .with("dry_run", Some(dry_run))
            .with("allow_broad", Some(allow_broad))
    }

    async fn run_to_end(
        &self,
        client: &mut Client,
        dry_run: bool,
        allow_broad: bool,
    ) -> Result<Report> {
        let bar = output::progress(0, "events", if dry_run { "searching" } else { "erasing" });
        let mut report = Report::new(dry_run, !self.mention.is_empty(), self.reference.clone());
        if self.mentions().is_empty() && self.sequence.is_none() {
            report.lack_texts();
        }

        let mut after = None;
        let result = loop {
            let body = self.request(dry_run, allow_broad).with("after", after);
            let mut step = match post_step(client, &body).await {
                Ok(step) => step,
                Err(error) => break Err(error),
            };

            after = step.next.take();
            bar.inc_length(step.scanned);
            bar.inc(step.scanned);
            report.add(step);
            if after.is_none() {
                break Ok(());
            }
        };
        bar.finish_and_clear();

        // Without a refusal, the last request may have erased something too.
        let is_interrupted = result
            .as_ref()
            .is_err_and(|error| failure::is_transient(error) || !report.is_empty());
        if is_interrupted && !dry_run {
            failure::note("a part may be erased: run the same command again to finish");
        }

        match result {
            Ok(()) => Ok(report),
            Err(error) if failure::has_code(&error, "forbidden") => {
                let advice = "A policy must name `erase`, which wildcards do not grant. If yours \
                              covers only some topics and queues, give --topic or --queue.";
                Err(failure::with_advice(error, "forbidden", advice))
            }
            Err(error) => Err(error),
        }
    }

    fn finish(&self, client: &Client, out: Output, report: &Report) -> Result<()> {
        report.print(out, &client.hints)?;
        if self.consent.dry_run || report.is_complete() {
            return Ok(());
        }
        let sentence = "the erasure is not complete: remove what is listed, and run it again";
        Err(Verdict::new(INCOMPLETE, sentence.to_owned()).into())
    }
}

/// Sends one request. Repeating it is safe, since it deletes only what is selected.
async fn post_step(client: &mut Client, body: &Fields) -> Result<Step> {
    let began = Instant::now();
    let mut has_said_why = false;
    loop {
        let error = match client.post(Endpoint::of(["v1", "erase"]), body).await {
            Ok(response) => return decode(&response),
            Err(error) => error,
        };

        // A broker that has never responded is most likely at another address.
        let has_responded = body.0.contains_key("after") || error.is::<failure::Problem>();
        if !failure::is_transient(&error) || !has_responded || began.elapsed() >= RETRY_TIME {
            return Err(error);
        }
        if !has_said_why {
            failure::note(&format!("waiting, because {error:#}"));
            has_said_why = true;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Shows the preview, and fails unless the user agrees.
fn ask(preview: &Report, allow_broad: bool) -> Result<()> {
    output::eprint_line(&preview.table());
    if !(stdin().is_terminal() && stderr().is_terminal()) {
        let broad = if preview.is_broad() && !allow_broad {
            " --allow-broad"
        } else {
            ""
        };
        let sentence = format!(
            "nothing was erased. To erase {} without a terminal, add --yes{broad}",
            preview.totals()
        );
        return Err(Usage::new(sentence).into());
    }

    let mut questions = vec![preview.question()];
    if preview.is_broad() && !allow_broad {
        questions.push(format!("{} Erase all the same?", preview.broad_warning()));
    }
    for question in questions {
        output::eprint_line(&format!("{question} [y/N]"));
        let mut reply = String::new();
        stdin().read_line(&mut reply)?;
        let is_yes = ["y", "yes"].contains(&reply.trim().to_lowercase().as_str());
        ensure!(is_yes, "nothing was erased");
    }
    Ok(())
}
