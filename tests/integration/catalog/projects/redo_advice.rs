//! At format 5, `apply` prints a redo only where it is right, and from the right event on.

use millrace_tests::cli;

use super::{Checkout, publish_orders, totals};
use crate::scene::counter;

fn file(admission: &str, main: &str, siblings: &str) -> String {
    format!(
        "project: p\nrollout: switch\ntopics: {{orders: {{{admission}}}, next: {{}}}}
queues: {{a: {{}}, b: {{}}, c: {{}}}}\nsubscriptions: {{orders/main: {{{main}}}, {siblings}}}"
    )
}

const TO_A: &str = "to: {queue: a}";
const TO_B: &str = "to: {queue: b}";
const SIBLING: &str = "orders/other: {to: {queue: c}}";
const ADMISSION: &str = "admission: {jq: 'del(.card)'}";

/// Applies a file, and returns the arguments of the redo that it prints.
fn apply(project: &Checkout, file: &str) -> Option<String> {
    project.edit(file);
    let output = project.run("apply").ok();
    let redo = output.lines().find(|line| line.contains("plugin redo"))?;
    Some(redo.trim().strip_prefix("millrace ").unwrap().to_owned())
}

#[test]
fn no_redo_is_printed_for_a_filter_a_topic_or_more_than_one_change() {
    let plain = file("", TO_A, "");
    let (broker, project) = Checkout::applied_at_format_5(&plain);

    for changed in [
        file("", "filter: {match: {type: [order]}}, to: {queue: b}", ""),
        file("", "to: {topic: next}", ""),
        file("", TO_B, SIBLING),
        file(ADMISSION, TO_B, ""),
    ] {
        for next in [&changed, &plain] {
            publish_orders(&broker.client(), totals(0..3));
            assert_eq!(apply(&project, next), None, "{changed}");
        }
    }
}

#[test]
#[ignore = "takes seconds of CPU time; run by tests/run integration"]
fn the_redo_starts_after_the_last_change_of_the_version_its_siblings_or_the_admission() {
    let (broker, project) = Checkout::applied_at_format_5(&file("", TO_A, ""));
    let client = broker.client();

    for (round, (admission, stage, siblings)) in [
        ("", "", SIBLING),
        ("", "", ""),
        (ADMISSION, "", ""),
        (ADMISSION, "jq: '.x = 1', ", ""),
        (ADMISSION, "jq: '.x = 2', ", ""),
    ]
    .into_iter()
    .enumerate()
    {
        let with = |to: &str| file(admission, &format!("{stage}{to}"), siblings);
        publish_orders(&client, totals(0..3));
        apply(&project, &with(TO_A));
        publish_orders(&client, totals(0..2));

        // A pause starts no version.
        project.run("subscription pause orders/main").ok();
        project.run("subscription resume orders/main").ok();

        let redo = apply(&project, &with(TO_B)).expect("a redo");
        assert!(
            redo.contains(&format!("--from {} ", 5 * round + 4)),
            "{redo}"
        );
        cli(&redo).run().ok();
        assert_eq!(counter(&client, "b", "ready"), 2 * (round as u64 + 1));
        apply(&project, &with(TO_A));
    }
}
