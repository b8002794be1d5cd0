//! What the catalog keeps for redos: former subscriptions, changes, and the counts of each redo.

use std::sync::Arc;

use millrace_model::auth::audit::QueueCounts;
use millrace_model::catalog::FormerSubscription;
use millrace_model::log::command::{CatalogCommand, Expect, MemberWrite, OpenChange};
use millrace_model::rollout::change::{MemberConfig, MemberName};
use millrace_model::{
    Account, Catalog, Command, GroupId, Name, Outcome, Proposal, Timestamp, limit,
};
use serde_json::{Value, json};

use crate::words::{self, Line};
use crate::world::Group;

const NEWEST: usize = limit::FORMER_SUBSCRIPTIONS_MAX as usize;

const OTHER_ACCOUNT: &str = "123456789012";

/// A catalog with the queue `work`, the plugin `router`, and three topics: `eternal` retains its
/// events without a time limit, `minute` for a minute, and `forgetful` not at all.
struct Run {
    meta: Group,
    at: Timestamp,
    /// Makes each edit differ from the last one.
    edit_count: usize,
}

impl Run {
    fn new(format: u32) -> Self {
        let mut run = Self {
            meta: Group::new(GroupId::CATALOG),
            at: Timestamp(1_000),
            edit_count: 0,
        };
        run.line(&format!("start-at-version {format}"));
        run.add_resources("");
        run
    }

    /// `prefix` is that of the names in an account.
    fn add_resources(&mut self, prefix: &str) {
        self.line(&format!("put-queue {prefix}work"));
        self.line(&format!("put-plugin {prefix}router 1 code"));
        self.line(&format!(
            r#"put-topic {prefix}eternal {{"retention_seconds": null}}"#
        ));
        self.line(&format!(
            r#"put-topic {prefix}minute {{"retention_seconds": 60}}"#
        ));
        self.line(&format!(
            r#"put-topic {prefix}forgetful {{"retention_bytes": 0}}"#
        ));
    }

    fn apply(&mut self, proposals: &[Proposal]) {
        for outcome in self.meta.apply_unchecked(self.at, proposals).outcomes {
            assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
        }
    }

    fn line(&mut self, line: &str) {
        self.apply(&[words::catalog(&Line::parse(line)).unwrap()]);
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.meta.machine.catalog()
    }

    /// Returns a new configuration for a subscription of `topic`, with `padding` more bytes.
    fn next_config(&mut self, topic: &str, padding: usize) -> Value {
        self.edit_count += 1;
        let prefix = &topic[..topic.find(':').map_or(0, |colon| colon + 1)];
        let config = json!({"edit": self.edit_count, "padding": "x".repeat(padding)});
        json!({
            "to": {"queue": format!("{prefix}work")},
            "plugin": {"name": format!("{prefix}router"), "version": "1", "config": config},
        })
    }

    /// Creates and deletes a subscription `count` times. Each time adds one entry to the archive.
    fn archive(&mut self, topic: &str, count: usize, padding: usize) {
        let config = self.next_config(topic, padding);
        let lines = [
            format!("put-subscription {topic} brief {config}"),
            format!("delete-subscription {topic} brief"),
        ];
        let pair = lines.map(|line| words::catalog(&Line::parse(&line)).unwrap());
        self.apply(&Vec::from_iter(
            pair.iter().cycle().take(2 * count).cloned(),
        ));
    }

    /// Returns the archive's entries of a topic that still exists, oldest first.
    fn formers(&self, topic: &str) -> Vec<Arc<FormerSubscription>> {
        let catalog = self.catalog();
        let id = catalog.topics[topic].topic.id;
        let formers = catalog.archived_subscriptions.values();
        formers
            .filter(|former| former.topic == id)
            .cloned()
            .collect()
    }

    /// Edits a subscription of `topic` in `count` changes.
    fn switch(&mut self, topic: &str, count: usize) {
        for _ in 0..count {
            let config = serde_json::from_value(self.next_config(topic, 0)).unwrap();
            let subscription = Name::new("edited").unwrap();
            let write = MemberWrite {
                name: MemberName::new(&Name::new(topic).unwrap(), Some(&subscription)),
                config: Some(MemberConfig::Subscription(config)),
                record: None,
                expect: Expect::Any,
            };
            let open = OpenChange {
                clears_way: None,
                account: Account::default(),
                project: None,
                after: None,
                reason: None,
                writes: vec![write],
                trial: None,
                hand_over: vec![],
                among: vec![],
            };
            let command = Command::from(CatalogCommand::OpenChange(open.into()));
            self.apply(&[Proposal::bare(command)]);
        }
    }

    /// Returns the numbers of the kept changes, oldest first.
    fn change_numbers(&self) -> Vec<usize> {
        let catalog = self.catalog();
        let changes = catalog.changes.of(Account::default());
        let mut numbers = Vec::from_iter(changes.map(|change| change.number as usize));
        numbers.reverse();
        numbers
    }
}

fn plugin_config(former: &FormerSubscription) -> &Value {
    let plugin = former.subscription.settings.config.plugin.as_ref();
    &plugin.unwrap().config.0
}

#[test]
fn the_archive_of_format_6_has_only_the_newest_entries_without_their_configurations() {
    let mut run = Run::new(6);
    run.archive("eternal", NEWEST + 5, 0);
    run.meta.reopen();

    let formers = run.formers("eternal");
    assert_eq!(formers.len(), NEWEST);
    for former in &formers {
        assert_eq!(former.whole, None);
        assert_eq!(plugin_config(former), &json!({}));
    }

    // After an upgrade they still leave in their turn, since no redo could use them.
    run.line("raise-version 7");
    run.archive("minute", 5, 0);
    assert_eq!(run.formers("eternal").len(), NEWEST - 5);
    run.meta.check();
}

#[test]
fn an_archived_subscription_is_needed_while_any_topic_that_leads_to_it_retains_events() {
    let mut run = Run::new(7);
    run.archive("forgetful", 1, 0);
    run.line(r#"put-subscription minute forward {"to": {"topic": "forgetful"}}"#);
    run.archive("forgetful", 1, 0);
    run.line(r#"put-subscription eternal forward {"to": {"topic": "minute"}}"#);
    run.archive("forgetful", 1, 0);
    run.meta.reopen();

    let formers = run.formers("forgetful");
    let ends = formers
        .iter()
        .map(|former| former.whole.as_ref().unwrap().needed_until);
    assert_eq!(
        Vec::from_iter(ends),
        [run.at, run.at.plus_ms(60_000), Timestamp::MAX]
    );
    assert_eq!(plugin_config(&formers[1])["edit"], 2);
}

#[test]
fn the_archive_drops_older_entries_in_bounded_steps_once_their_events_are_gone() {
    // The entries of `eternal` are more than one write drops, and must not hide those behind them.
    let mut run = Run::new(7);
    run.archive("eternal", 20, 0);
    run.archive("minute", 20, 0);
    run.archive("forgetful", NEWEST + 5, 0);
    let counts =
        |run: &Run| ["eternal", "minute", "forgetful"].map(|topic| run.formers(topic).len());

    run.at = run.at.plus_ms(59_999);
    run.archive("forgetful", 1, 0);
    assert_eq!(counts(&run), [20, 20, NEWEST]);

    run.meta.reopen();
    run.at = run.at.plus_ms(1);
    run.archive("forgetful", 1, 0);
    assert_eq!(counts(&run), [20, 5, NEWEST]);

    run.archive("forgetful", 1, 0);
    assert_eq!(counts(&run), [20, 0, NEWEST]);
    run.meta.check();
}

#[test]
fn a_deleted_account_takes_only_its_own_entries_out_of_the_archive() {
    let mut run = Run::new(7);
    run.line(&format!("put-account {OTHER_ACCOUNT}"));
    run.add_resources(&format!("{OTHER_ACCOUNT}:"));
    run.archive("minute", 2, 0);
    run.archive(&format!("{OTHER_ACCOUNT}:eternal"), 3, 0);

    for topic in ["eternal", "minute", "forgetful"] {
        run.line(&format!("delete-topic {OTHER_ACCOUNT}:{topic}"));
    }
    run.line(&format!("delete-queue {OTHER_ACCOUNT}:work"));
    run.line(&format!("delete-plugin {OTHER_ACCOUNT}:router 1"));
    assert_eq!(run.catalog().archived_subscriptions.len(), 5);

    run.line(&format!("delete-account {OTHER_ACCOUNT}"));
    run.meta.reopen();
    assert_eq!(run.catalog().archived_subscriptions.len(), 2);
    assert_eq!(run.formers("minute").len(), 2);
}

#[test]
#[ignore = "needs time to fill the archive; run by tests/run unit"]
fn an_account_that_fills_its_archive_loses_only_its_own_oldest_entries() {
    let mut run = Run::new(7);
    run.line(&format!("put-account {OTHER_ACCOUNT}"));
    run.add_resources(&format!("{OTHER_ACCOUNT}:"));
    let busy_topic = format!("{OTHER_ACCOUNT}:eternal");
    run.archive("minute", 2, 0);

    // Each entry is slightly larger than its padding, so one less than this fits.
    let count = 512;
    run.archive(
        &busy_topic,
        count + 2,
        limit::FORMER_SUBSCRIPTIONS_BYTES_MAX / count - 100,
    );
    run.meta.check();

    let catalog = run.catalog();
    let formers = run.formers(&busy_topic);
    let sizes = Vec::from_iter(
        formers
            .iter()
            .map(|former| former.whole.as_ref().unwrap().bytes),
    );
    let bytes: usize = sizes.iter().sum();
    assert_eq!(
        catalog.archive_use.bytes(OTHER_ACCOUNT.parse().unwrap()),
        bytes
    );
    assert!(limit::FORMER_SUBSCRIPTIONS_BYTES_MAX - bytes < sizes[0]);

    let dropped = count + 2 - formers.len();
    let numbers = catalog
        .archived_subscriptions
        .keys()
        .map(|number| *number as usize);
    assert!(dropped > 0 && numbers.eq((1..=2).chain(3 + dropped..=count + 4)));
}

#[test]
fn older_changes_stay_while_their_events_are_retained_from_format_7() {
    let kept = limit::CHANGES_KEPT_MAX;
    for (format, expected) in [(6, vec![]), (7, vec![1, 2, 3, 4])] {
        let mut run = Run::new(format);
        run.switch("eternal", 2);
        run.switch("minute", 2);
        run.switch("forgetful", kept + 2);
        run.meta.reopen();
        let newest = Vec::from_iter(7..7 + kept);
        assert_eq!(run.change_numbers(), [&expected[..], &newest].concat());

        run.at = run.at.plus_ms(60_000);
        run.switch("forgetful", 1);
        run.meta.check();
        let eternal = expected.into_iter().take(2);
        assert_eq!(
            run.change_numbers(),
            Vec::from_iter(eternal.chain(8..8 + kept))
        );
    }
}

#[test]
fn a_change_sums_the_counts_of_its_redos_and_readers_get_them_at_once() {
    let mut run = Run::new(7);
    run.switch("minute", 2);
    let revision = run.catalog().revision;

    for line in [
        "note-redo id=1 by=ann work:3:2",
        "note-redo id=1 by=bob early:1:0 work:4:1",
    ] {
        run.at = run.at.plus_ms(500);
        let note = words::catalog(&Line::parse(line)).unwrap();
        assert!(run.meta.apply(run.at, &[note]).catalog_changed);
    }
    run.meta.reopen();

    let catalog = run.catalog();
    let redone = |number| {
        catalog
            .changes
            .get(Account::default(), number)
            .unwrap()
            .redone
            .clone()
    };
    let counts = |queue: &str, sent, retracted| QueueCounts {
        queue: queue.to_owned(),
        sent,
        retracted,
    };
    let totals = redone(1).unwrap();
    assert_eq!(totals.queues, [counts("early", 1, 0), counts("work", 7, 3)]);
    assert_eq!(totals.at, run.at);
    assert_eq!(totals.by.user, Some(Name::new("bob").unwrap()));
    assert_eq!(redone(2), None);
    assert_eq!(catalog.revision, revision, "no plan becomes stale");
}
