//! The commands that begin a redo, and those that finish what one has left.

use serde::Serialize;

use super::results::Results;
use super::subject::{self, Subject};
use super::{Admission, RedoArgs};
use crate::client::Client;
use crate::config::project::changes::status::ChangeStatus;
use crate::config::project::unit::ChangeState;
use crate::failure;
use crate::input::values::Start;

/// Returns lines that suggest the redo of a change that has ended, if one makes sense. `is_worth_it`
/// says whether the plan of a promoted change has found earlier events that it would correct.
pub(in crate::config::project) fn redo_advice(
    client: &Client,
    account: Option<&String>,
    change: &ChangeStatus,
    is_worth_it: bool,
) -> Option<String> {
    let command = |number: u64, flag: Option<&str>| {
        let mut arguments = vec![number.to_string()];
        arguments.extend(flag.map(str::to_owned));
        subject::command(client, account, &arguments)
    };
    let heading = "To give earlier events the routing in force (--dry-run only counts):";

    // The flag keeps the command right if the change is edited before someone runs it.
    let fix = command(change.number, Some("--fix"));
    if change.state == ChangeState::RolledBack {
        let mistake = command(change.number, None);
        return change
            .has_routed()
            .then(|| format!("{heading}\n    {mistake}"));
    }
    if change.corrects.is_empty() {
        return is_worth_it.then(|| format!("{heading}\n    {fix}"));
    }

    let mut text = "To repair what the rolled-back change did (--dry-run only counts):".to_owned();
    for attempt in change.corrects.iter().rev() {
        text += &format!("\n    {}", command(*attempt, None));
    }
    if is_worth_it {
        text += &format!("\n  `{fix}` also applies this change to the events before that.");
    }
    Some(text)
}

/// Adds the ways on to an error that asks for a choice.
pub(super) fn explain(
    client: &Client,
    subject: &Subject,
    args: &RedoArgs,
    error: anyhow::Error,
) -> anyhow::Error {
    if !failure::has_code(&error, "change_superseded") {
        return failure::with_advice(error, "missing_field", "Add --from.");
    }

    let with = |flag: &str| commands(client, subject, args, &[flag]).concat();
    let advice = format!(
        "If it was the mistake, this repairs the events that it routed:\n    {}\n  \
         If it was the fix, this repairs the events before it:\n    {}",
        with("--mistake"),
        with("--fix"),
    );
    failure::with_advice(error, "change_superseded", advice)
}

/// A command that corrects events which a redo has left.
#[derive(Serialize)]
pub(super) struct WayOn {
    /// What it does, and at what price.
    effect: &'static str,
    commands: Vec<String>,
}

impl WayOn {
    pub(super) fn print(&self) {
        let commands = self.commands.join("\n  ");
        failure::note(&format!("{}:\n  {commands}", self.effect));
    }
}

pub(super) fn ways_on(
    client: &Client,
    subject: &Subject,
    args: &RedoArgs,
    results: &Results,
    neighbours: &[u64],
) -> Vec<WayOn> {
    let has = |reason| results.unknown.has(reason);
    let mut ways = Vec::from_iter(redo_of_neighbours(client, subject, args, neighbours));
    if has("other_admission") {
        ways.extend(admission_choices(client, subject, args));
    }

    let mut add = |is_needed: bool, effect, options: &[&str]| {
        if is_needed {
            let commands = commands(client, subject, args, options);
            ways.push(WayOn { effect, commands });
        }
    };

    add(
        !args.include_consumed && (results.consumed > 0 || has("expired") || has("queue_deleted")),
        "to also send corrections for messages that are gone or would have expired, so that \
         consumers may process an event twice or late",
        &["--include-consumed"],
    );

    let queues = Vec::from_iter(
        results
            .unreplaced_queues()
            .map(|name| format!("queue/{name}")),
    );
    let options = Vec::from_iter(queues.iter().flat_map(|queue| ["--destroy", queue]));
    add(
        !options.is_empty(),
        "the unreplaced messages stay for their consumers; to delete them for good",
        &options,
    );

    let since = results.left_since.as_deref().unwrap_or_default();
    add(
        !since.is_empty(),
        "to give every event from the first of those on the version in force, with the edits that \
         were made since, also the events that were right (try --dry-run first; it needs `peek` on \
         their topics)",
        &["--from", since],
    );
    add(
        has("out_of_order"),
        "if the queue is getting more partitions, or the cluster is below format 7, repeat the \
         redo after that; or else, to send the corrections behind the later messages of their \
         FIFO keys, out of order",
        &["--append"],
    );

    add(
        has("forbidden"),
        "someone with the missing rights can run the same redo, with their own credentials",
        &[],
    );
    add(
        results.failed > 0,
        "once the routing in force handles those events and is not paused, repeat the redo",
        &[],
    );
    add(
        has("lagging"),
        "once the subscriptions have caught up, repeat the redo",
        &[],
    );
    ways
}

/// Returns the `--admission` commands for events that were stored under another admission.
fn admission_choices(client: &Client, subject: &Subject, args: &RedoArgs) -> Vec<WayOn> {
    let without_choice = RedoArgs {
        admission: None,
        ..args.clone()
    };
    let way = |effect, options: &[&str]| WayOn {
        effect,
        commands: commands(client, subject, &without_choice, options),
    };

    if matches!(args.admission, Some(Admission::Skip)) {
        let effect = "an earlier redo ran the admission on some events, which `skip` would undo; \
                      to correct those";
        return vec![way(effect, &[])];
    }
    vec![
        way(
            "to run the admission in force on the stored events, which suits one that normalizes \
             or removes fields, but makes pseudonyms of pseudonyms",
            &["--admission", "rerun"],
        ),
        way(
            "to route them as they are stored, which keeps their pseudonyms, but delivers fields \
             that only the admission in force removes (it needs `peek` on their topics)",
            &["--admission", "skip"],
        ),
    ]
}

/// Suggests the redo from the other end of a mistake. Only the user knows which change that is.
fn redo_of_neighbours(
    client: &Client,
    subject: &Subject,
    args: &RedoArgs,
    neighbours: &[u64],
) -> Option<WayOn> {
    let (effect, role) = if args.mistake {
        let effect = "for those of another version, run the redo of the change that fixed the \
                      mistake, if it is among these";
        (effect, "--fix")
    } else {
        let effect = "for those of another version, run the redo of the change that made the \
                      mistake, if it is among these";
        (effect, "--mistake")
    };

    let command = |number: &u64| subject.command(client, &[number.to_string(), role.to_owned()]);
    let commands = Vec::from_iter(neighbours.iter().map(command));
    (!commands.is_empty()).then_some(WayOn { effect, commands })
}

/// Formats this redo with further options, once for each of its changes.
fn commands(client: &Client, subject: &Subject, args: &RedoArgs, options: &[&str]) -> Vec<String> {
    let mut own = Vec::new();
    let from = args.from.as_ref().map(|from| match from {
        Start::Sequence(sequence) => sequence.to_string(),
        Start::Time(time) => time.clone(),
    });
    if let Some(from) = &from {
        own.extend(["--from", from]);
    }

    // `--from` has one meaning for a mistake and a fix.
    let has_from = from.is_some() || options.contains(&"--from");
    // A consent that was given for one range of events does not hold for a wider one.
    let is_wider = options.contains(&"--from");
    let flags = [
        ("--mistake", args.mistake && !has_from),
        ("--fix", args.fix && !has_from),
        ("--include-consumed", args.include_consumed && !is_wider),
        ("--append", args.append && !is_wider),
    ];
    own.extend(
        flags
            .iter()
            .filter(|(_, is_set)| *is_set)
            .map(|(flag, _)| flag),
    );
    own.extend(
        args.destroy
            .iter()
            .filter(|_| !is_wider)
            .flat_map(|queue| ["--destroy", queue]),
    );
    match args.admission {
        Some(Admission::Rerun) => own.extend(["--admission", "rerun"]),
        Some(Admission::Skip) => own.extend(["--admission", "skip"]),
        None => {}
    }
    let rate = args.per_second.map(|rate| rate.to_string());
    own.extend(rate.iter().flat_map(|rate| ["--per-second", rate]));

    let targets = match &args.on {
        Some(path) => vec![vec!["--on".to_owned(), path.clone()]],
        None => Vec::from_iter(subject.numbers.iter().rev().map(|n| vec![n.to_string()])),
    };
    let lines = targets.into_iter().map(|mut arguments| {
        arguments.extend(own.iter().chain(options).map(|word| (*word).to_owned()));
        subject.command(client, &arguments)
    });
    lines.collect()
}
