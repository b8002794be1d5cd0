//! What a newcomer types, and what the tip says.

use super::super::{definition, read, without_variables};
use super::*;

fn error_text(line: &str) -> String {
    let words: Vec<_> = line.split_whitespace().map(OsString::from).collect();
    let command = without_variables(definition());
    read(command, &words).expect_err(line).to_string()
}

#[test]
fn words_of_other_brokers_lead_to_ours() {
    for (line, tip) in [
        ("millrace receive q --max-number-of-messages 10", "'--max'"),
        ("millrace queue dlq dead", "'millrace queue dead-letters'"),
        (
            "millrace dead-letters dead",
            "'millrace queue dead-letters'",
        ),
        ("millrace search q", "'millrace queue search'"),
        (
            "millrace queue redrive d --reason expired",
            "retry QUEUE --dead'",
        ),
        ("millrace receive q --wait-time-seconds=20", "'--wait'"),
        ("millrace receive q --visibility-timeout 5", "'--visibility"),
        (
            "millrace queue create q --visibility-timeout 5",
            "'--visibility-seconds'",
        ),
        ("millrace queue create q --dlq d", "'--dead-letter-queue'"),
        (
            "millrace queue create --queue-name q",
            "<NAME> without a flag",
        ),
        ("millrace send --queue-url q x", "<QUEUE> without a flag"),
        (
            "millrace send q --message-body hello",
            "[DATA] without a flag",
        ),
        (
            "millrace ack q --receipt-handle r",
            "<RECEIPTS>... without a flag",
        ),
        (
            "millrace publish t --partition-key 7",
            "'--attribute partitionkey=KEY'",
        ),
        (
            "millrace publish t --routing-key a.b x",
            "'--attribute routingkey=KEY'",
        ),
        ("millrace queue list --json", "'--output json'"),
        ("millrace serve --json", "'--log-format json'"),
        ("millrace receive q -n 5", "'--max'"),
        ("millrace receive q --tail", "'millrace queue peek' shows"),
        ("millrace tail q", "'millrace queue peek'"),
        ("millrace queue create -n q", "<NAME> without a flag"),
        ("millrace queue create q --fifo", "'--kind fifo'"),
        ("millrace subscription create t s --to-queue q", "'--to'"),
        (
            "millrace subscription create t s --filter-policy {}",
            "'--match'",
        ),
        ("millrace queue list --bootstrap-server b:1", "'--server'"),
        ("millrace serve --port 7440", "'--listen'"),
        ("millrace alarm create a --threshold 5", "'--above'"),
        ("millrace serve --data-dir d", "'--data'"),
        ("millrace publish t {\"a\": 1}", "single quotes"),
    ] {
        let text = error_text(line);
        assert!(text.contains(tip), "{line}: {text}");
        assert_eq!(text.matches("tip:").count(), 1, "{line}: {text}");
    }
}

#[test]
fn commands_of_other_brokers_lead_to_ours() {
    for (line, tip) in [
        ("millrace consume q", "'millrace receive'"),
        ("millrace send-message q x", "'millrace send'"),
        ("millrace produce t x", "'millrace publish'"),
        ("millrace subscribe t q", "'millrace subscription create'"),
        ("millrace queues", "'millrace queue list'"),
        ("millrace start", "'millrace serve'"),
        ("millrace purge q", "'millrace queue purge'"),
        ("millrace queue rm q", "'millrace queue delete'"),
        ("millrace queue describe q", "'millrace queue show'"),
        ("millrace queue send q x", "'millrace send'"),
        ("millrace topic publish t x", "'millrace publish'"),
        ("millrace cluster nodes", "'millrace cluster status'"),
        ("millrace plugin upload p", "'millrace plugin push'"),
        ("millrace create queue q", "'millrace queue create'"),
        ("millrace delete topic t", "'millrace topic delete'"),
        ("millrace list topics", "'millrace topic list'"),
        ("millrace describe queue q", "'millrace queue show'"),
        ("millrace signin", "'millrace login'"),
        ("millrace version", "'millrace --version'"),
        ("millrace init", "'millrace serve'"),
        ("millrace plugin init p", "'millrace plugin new'"),
    ] {
        let text = error_text(line);
        assert!(text.contains(tip), "{line}: {text}");
        assert_eq!(text.matches("tip:").count(), 1, "{line}: {text}");
    }
}

#[test]
fn clap_still_suggests_similar_spellings() {
    assert!(error_text("millrace receive q --vissibility 5").contains("'--visibility'"));
    assert!(error_text("millrace recieve q").contains("'receive'"));
}

#[test]
fn every_word_that_is_meant_exists() {
    let root = definition();
    let mut left = vec![root.clone()];
    let (mut names, mut commands) = (Vec::new(), Vec::new());
    while let Some(command) = left.pop() {
        names.extend(command.get_arguments().filter_map(|one| {
            let long = one.get_long().map(|long| format!("--{long}"));
            long.or_else(|| one.is_positional().then(|| one.get_id().to_string()))
        }));
        commands.push(command.get_name().to_owned());
        left.extend(command.get_subcommands().cloned());
    }
    for meant in FLAGS.iter().flat_map(|(meant, _)| *meant) {
        let (name, _) = meant.split_once(' ').unwrap_or((meant, ""));
        assert!(names.iter().any(|one| one == name), "no {meant}");
    }
    for meant in COMMANDS.iter().flat_map(|(meant, _)| *meant) {
        let is_one = !meant.contains(' ') && commands.iter().any(|name| name == meant);
        assert!(is_one || exists(&root, meant), "no {meant}");
    }
}
