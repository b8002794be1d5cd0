use serde_json::{Value, json};

use super::*;
use crate::config::guard::Guard;
use crate::config::subscription::Destinations;
use crate::event::Event;

fn has_timers(plugin: &PluginBinding) -> bool {
    plugin.name.as_str() == "window"
}

/// A version whose three parts have these variants.
fn windowed([before, own, after]: [u8; 3]) -> Routing {
    let stage = |name, variant| json!({"name": name, "version": "1", "config": variant});
    let stages = json!([
        stage("jq", before),
        stage("window", own),
        stage("jq", after)
    ]);
    Routing {
        filter: None,
        stages: serde_json::from_value(stages).unwrap(),
        to: Some(Destinations::Queue("q".parse().unwrap())),
    }
}

fn deployed(all: &[[u8; 3]]) -> Versions {
    let mut versions = Versions::default();
    for parts in all {
        versions.select(windowed(*parts), None, &has_timers);
    }
    versions
}

fn timer(key: usize, origins: Option<&str>) -> Event {
    let mut event = json!({"specversion": "1.0", "id": "1", "source": "/", "type": "t",
        "partitionkey": key.to_string()});
    if let Some(origins) = origins {
        event["millraceversions"] = json!(origins);
    }
    Event::from_json(event.to_string().into()).unwrap()
}

fn finisher(versions: &Versions, origins: &[u64]) -> Option<u64> {
    versions
        .versions_able_to_fire(versions.baseline, origins)
        .next()
}

#[test]
fn equal_content_has_one_number() {
    let versions = deployed(&[[0, 0, 0], [1, 0, 0], [0, 0, 0]]);
    assert_eq!((versions.baseline, versions.last), (1, 2));
    assert_eq!(versions.with_timers, [2, 1]);
}

#[test]
fn an_imported_timer_must_have_passed_the_same_first_part() {
    let fits = |other| timers::digests_fit("a.b.c", other);
    assert_eq!(
        ["a.b.x", "a.x.c", "x.b.c", "a.x.x"].map(fits),
        [true, true, false, false]
    );
}

#[test]
fn a_timer_finishes_in_the_newest_version_that_fits_all_its_setters() {
    let one_part = deployed(&[[0, 0, 0], [0, 0, 1]]);
    assert_eq!(finisher(&one_part, &[1]), Some(2));
    assert_eq!(one_part.held().count(), 0);
    let in_a_row = deployed(&[[0, 0, 0], [1, 0, 0], [1, 0, 1]]);
    for (origins, expected) in [(&[1][..], 2), (&[2], 3), (&[1, 2], 2)] {
        assert_eq!(finisher(&in_a_row, origins), Some(expected), "{origins:?}");
    }
    assert_eq!(in_a_row.held().count(), 3);
    assert!(in_a_row.has_other_input(3, &[1]) && !in_a_row.has_other_input(3, &[2]));
    let at_once = deployed(&[[0, 0, 0], [0, 1, 1]]);
    assert_eq!(finisher(&at_once, &[1]), Some(1));
}

#[test]
fn adopted_timers_belong_to_the_version_that_adopted_them() {
    let mut versions = deployed(&[[0, 0, 0], [1, 1, 0]]);
    versions.adopt_timers();
    versions.select(windowed([2, 2, 0]), None, &has_timers);
    for named in [None, Some("1"), Some("1,2")] {
        assert_eq!(versions.origin_versions(&timer(0, named)), [2], "{named:?}");
    }
    versions.release(&[2, 3]);
    assert_eq!(
        versions.with_timers,
        [3],
        "a deciding version is never released"
    );
}

fn history(all: &[(Routing, Option<&Canary>)]) -> Vec<Deployment> {
    let deployment = |(number, (routing, canary)): (u64, &(Routing, Option<&Canary>))| {
        let row: Value = json!({"number": number, "revision": number, "at": 0,
            "plugin": routing.stages, "canary": canary, "old_state": "keep"});
        serde_json::from_str(&row.to_string()).unwrap()
    };
    (1..).zip(all).map(deployment).collect()
}

#[test]
fn the_timers_of_a_canary_of_format_3_keep_their_side() {
    let (old, new) = (windowed([0, 0, 0]), windowed([0, 1, 1]));
    let canary = Canary::new(new.stages, 50, Guard::default());
    let earlier = windowed([1, 0, 0]);
    let mut history = history(&[
        (earlier, None),
        (old.clone(), None),
        (old.clone(), Some(&canary)),
    ]);
    let mut versions = Versions::derive(&mut history, (old.clone(), Some(&canary)), &has_timers);
    let numbers = history.iter().map(|it| (it.previous_version, it.version));
    let expected = [(None, Some(1)), (Some(1), Some(2)), (Some(2), Some(3))];
    assert_eq!(Vec::from_iter(numbers), expected);
    versions.select(old, None, &has_timers);
    for timer in (0..20).map(|key| timer(key, None)) {
        let expected = if canary.takes(&timer) { 3 } else { 2 };
        assert_eq!(versions.origin_versions(&timer), [expected]);
    }
}

#[test]
fn the_versions_that_nothing_names_are_bounded() {
    let mut versions = Versions::default();
    for number in 0..50 {
        let routing = Routing {
            to: Some(Destinations::Queue(format!("q{number}").parse().unwrap())),
            ..Routing::default()
        };
        versions.select(routing, None, &has_timers);
        versions.trim(&mut Vec::new());
    }
    let numbers = Vec::from_iter(versions.kept.iter().map(|it| it.number));
    assert_eq!(numbers, Vec::from_iter(30..=50));
}
