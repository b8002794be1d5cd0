//! `millrace login`: later commands find the broker and the token by themselves.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use millrace_tests::{Broker, cli};
use tempfile::TempDir;

use crate::scene::{TOKEN, broker_with_tokens, file_of_tokens};

/// Runs a command with this `HOME`, and `input` on standard input. Returns its exit code and all
/// its output.
fn run(home: &Path, line: &str, input: &str) -> (i32, String) {
    let command = cli(line).env("HOME", home);
    let finished = command.input(input.as_bytes()).run();
    (finished.code.unwrap(), finished.text())
}

fn succeeds(home: &Path, line: &str, input: &str) -> String {
    let (code, text) = run(home, line, input);
    assert_eq!(code, 0, "{line}: {text}");
    text
}

fn fails(home: &Path, line: &str, input: &str, expected_error: &str) {
    let (code, text) = run(home, line, input);
    assert!(code != 0 && text.contains(expected_error), "{line}: {text}");
}

/// Starts a broker that requires [`TOKEN`]. Returns it with a home folder that has no profile.
fn start() -> (Broker, TempDir) {
    let (home, tokens) = file_of_tokens(TOKEN);
    (broker_with_tokens(&tokens), home)
}

/// Saves the operator's token as the default profile, and that of the viewer ann as the profile
/// `ann`. Returns ann's token.
fn log_in_as_operator_and_ann(broker: &Broker, home: &Path) -> String {
    let login = format!("login --server {}", broker.url());
    succeeds(home, &login, TOKEN);
    succeeds(home, "user create ann --policy viewer", "");
    let key = succeeds(home, "key create ann", "");
    succeeds(home, &format!("{login} --profile ann"), &key);
    key
}

/// The output of `whoami` for the profile `ann`.
fn whoami_of_ann(broker: &Broker) -> String {
    format!("you are user ann at {} (profile ann)\n", broker.url())
}

#[test]
fn a_login_saves_only_a_valid_token_and_keeps_it_private() {
    let (broker, folder) = start();
    let home = folder.path();
    let profiles = home.join(".config/millrace/profiles.json");
    let login = format!("login --server {}", broker.url());

    fails(home, &login, "wrong\n", "invalid_credentials");
    fails(home, &login, "", "unauthenticated");
    assert!(!profiles.exists());

    assert!(!succeeds(home, &login, TOKEN).contains(TOKEN));
    let mode = fs::metadata(&profiles).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[test]
fn commands_after_a_login_use_the_default_profile_or_a_named_one() {
    let (broker, folder) = start();
    let home = folder.path();
    log_in_as_operator_and_ann(&broker, home);

    assert_eq!(
        succeeds(home, "--profile ann whoami", ""),
        whoami_of_ann(&broker)
    );
    fails(home, "queue create q --profile ann", "", "forbidden");
    succeeds(home, "queue create q", "");
    fails(
        home,
        "queue list --profile bob",
        "",
        "profiles: ann, default",
    );
}

#[test]
fn a_login_with_a_new_token_keeps_the_broker_of_the_profile() {
    let (broker, folder) = start();
    let home = folder.path();
    let key_of_ann = log_in_as_operator_and_ann(&broker, home);

    succeeds(home, "login", &key_of_ann);

    fails(home, "queue create r", "", "forbidden");
}

#[test]
fn a_logout_ends_only_the_login_of_its_profile() {
    let (broker, folder) = start();
    let home = folder.path();
    log_in_as_operator_and_ann(&broker, home);

    succeeds(home, "logout", "");

    let list = format!("queue list --server {}", broker.url());
    fails(home, &list, "", "millrace login");
    assert_eq!(
        succeeds(home, "whoami --profile ann", ""),
        whoami_of_ann(&broker)
    );
}

#[test]
fn the_token_of_a_profile_goes_to_no_other_broker() {
    let (folder, tokens) = file_of_tokens(TOKEN);
    // Both brokers would accept the token.
    let own = broker_with_tokens(&tokens);
    let other = broker_with_tokens(&tokens);
    let home = folder.path();

    succeeds(home, &format!("login --server {}", own.url()), TOKEN);
    succeeds(home, &format!("queue list --server {}/", own.address()), "");
    let list = format!("queue list --server {}", other.url());
    fails(home, &list, "", "unauthenticated");
    fails(home, &format!("{list} --profile default"), "", own.url());
    let login = format!("login --server {}", other.url());
    fails(home, &login, "", "unauthenticated");
}

#[test]
fn a_damaged_file_of_profiles_is_named_and_not_quoted() {
    let (broker, home) = (Broker::start(), tempfile::tempdir().unwrap());
    succeeds(home.path(), &format!("login --server {}", broker.url()), "");
    let file = home.path().join(".config/millrace/profiles.json");
    fs::write(&file, format!(r#"{{"default": "{TOKEN}"}}"#)).unwrap();
    let (code, text) = run(home.path(), "queue list", "");
    assert!(
        code == 1 && text.contains("profiles.json, line 1"),
        "{text}"
    );
    assert!(!text.contains(TOKEN), "{text}");
}
