//! The data directory and the backup of each release open without loss, and their resources work.

use std::path::Path;

use millrace_model::FormatVersion;
use millrace_tests::{Broker, Session, differences};
use serde_json::{Value, json};

use super::fixture::{Fixture, LATER, OPENED};
use super::{fixtures, read};

#[test]
#[ignore = "needs curl, faketime, openssl and xz; run by tests/run released"]
fn the_log_of_a_release_replays_to_the_same_rows() {
    for release in fixtures() {
        let audit = Fixture::unpack(&release).check();
        let found = differences(&manifest(&release)["audit"], &audit);
        assert!(found.is_empty(), "{release:?}: {found:#?}");
    }
}

#[test]
#[ignore = "needs curl, faketime, openssl and xz; run by tests/run released"]
fn the_data_and_the_backup_of_a_release_work_at_its_format_and_at_the_newest() {
    std::thread::scope(|scope| {
        for release in fixtures() {
            let thread = std::thread::Builder::new().name(release.display().to_string());
            let thread = thread.spawn_scoped(scope, move || verify_in_every_way(&release));
            thread.unwrap();
        }
    });
}

fn verify_in_every_way(release: &Path) {
    // Holding the newest format changes nothing.
    let formats: &[Format] = if manifest(release)["format_version"] == FormatVersion::MAX.0 {
        &[Format::Raised]
    } else {
        &[Format::Held, Format::Raised]
    };
    for is_restored in [false, true] {
        for &format in formats {
            println!("{release:?}: {format:?}, from the backup: {is_restored}");
            let fixture = Fixture::unpack(release);
            if is_restored {
                fixture.restore("data", "backup", OPENED);
            }
            verify(release, &fixture, format, is_restored);
        }
    }
}

#[test]
fn a_changed_value_is_a_difference_and_an_added_field_is_not() {
    let expected = json!({"items": [{"id": "a", "count": 1, "receipt": "?"}]});
    let compare = |item: Value| differences(&expected, &json!({ "items": item }));
    assert!(compare(json!([{"id": "a", "count": 1, "receipt": 7, "new": true}])).is_empty());
    assert_eq!(
        compare(json!([{"id": "b", "count": "1"}])).len(),
        3,
        "a value, a type and a missing field"
    );
    assert_eq!(compare(json!([])), ["/items has 0 items, not 1"]);
    let shipped = |versions: &[u8]| json!({"shipped": Value::from_iter(versions.iter().map(|it| json!({"name": "p", "version": it})))});
    assert!(differences(&shipped(&[1]), &shipped(&[1, 2])).is_empty());
    assert_eq!(differences(&shipped(&[1]), &shipped(&[2])).len(), 1);
}

#[derive(Clone, Copy, Debug)]
enum Format {
    Held,
    Raised,
}

fn manifest(release: &Path) -> Value {
    serde_json::from_str(&read(release, "manifest.json")).unwrap()
}

/// Replaces the wrong results in a recorded script with the right ones.
fn corrected(script: &str) -> String {
    // Releases 0.3.0 and 0.4.0 called an event dropped while a window held it.
    let window = r#""plugin":"filter@1.0.0 | window@1.0.0 | transform@1.0.0""#;
    let reason = r#""reason":"the plugin set a timer"#;
    script.replace(
        &format!(r#""outcome":"dropped",{window},{reason}"#),
        &format!(r#""outcome":"held",{window},{reason}"#),
    )
}

/// Runs the scripts that the release has recorded, and audits what they leave.
fn verify(release: &Path, fixture: &Fixture, format: Format, is_restored: bool) {
    let released = manifest(release)["format_version"].to_string();
    let flags: &[&str] = match format {
        Format::Held => &["--format-version-max", &released],
        Format::Raised => &[],
    };
    let _remote = fixture.open_remote(OPENED);
    let (mut broker, mut session) = fixture.open(OPENED, flags);
    // A node that is alone runs at the newest format that it may use.
    let status = cluster_status(&broker);
    assert_eq!(
        status["format_version"],
        status["nodes"][0]["format_version_max"]
    );
    if let Format::Held = format {
        assert_eq!(status["format_version"].to_string(), released);
    }
    let run = |session: &mut Session, script: &str| {
        if release.join(script).exists() {
            session.run(&read(release, script));
        }
    };
    if !is_restored {
        run(&mut session, "layout.txt");
    }
    session.run(&corrected(&read(release, "stored.txt")));
    run(&mut session, "access.txt");
    run(&mut session, "resumed.txt");
    session.run(&read(release, "used.txt"));
    broker.kill();
    let (mut broker, mut session) = fixture.open(LATER, flags);
    run(&mut session, "later.txt");
    assert!(broker.stop().success(), "{}", broker.log());
    fixture.check();
}

pub(super) fn cluster_status(broker: &Broker) -> Value {
    let operator = broker.client().with_token(Session::OPERATOR_TOKEN);
    operator.read("/v1/cluster")
}
