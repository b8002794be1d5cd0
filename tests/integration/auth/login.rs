//! `millrace login`: later commands find the broker and the token by themselves.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use millrace_tests::{Broker, cli};

use crate::scene::{TOKEN, file_of_tokens, guarded};

/// Runs a command of whoever lives in `home`, with `input` in a pipe: its exit code, and all that
/// it prints.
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

fn fails(home: &Path, line: &str, input: &str, told: &str) {
    let (code, text) = run(home, line, input);
    assert!(code != 0 && text.contains(told), "{line}: {text}");
}

#[test]
fn commands_after_a_login_need_no_flags_until_the_logout() {
    let (folder, tokens) = file_of_tokens(TOKEN);
    let (broker, home) = (guarded(&tokens), folder.path());
    let profiles = home.join(".config/millrace/profiles.json");
    let login = format!("login --server {}", broker.url());
    fails(home, &login, "wrong\n", "invalid_credentials");
    fails(home, &login, "", "unauthenticated");
    assert!(!profiles.exists());
    assert!(!succeeds(home, &login, TOKEN).contains(TOKEN));
    let mode = fs::metadata(&profiles).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    succeeds(home, "user create ann --policy viewer", "");
    let key = succeeds(home, "key create ann", "");
    succeeds(home, &format!("{login} --profile ann"), &key);
    let ann = format!("you are user ann at {} (profile ann)\n", broker.url());
    assert_eq!(succeeds(home, "--profile ann whoami", ""), ann);
    fails(home, "queue create q --profile ann", "", "forbidden");
    succeeds(home, "queue create q", "");
    fails(
        home,
        "queue list --profile bob",
        "",
        "profiles: ann, default",
    );
    // A new token keeps the broker of the profile.
    succeeds(home, "login", &key);
    fails(home, "queue create r", "", "forbidden");
    succeeds(home, "logout", "");
    let list = format!("queue list --server {}", broker.url());
    fails(home, &list, "", "millrace login");
    assert_eq!(succeeds(home, "whoami --profile ann", ""), ann);
}

#[test]
fn the_token_of_a_profile_goes_to_no_other_broker() {
    let (folder, tokens) = file_of_tokens(TOKEN);
    // Both brokers would take the token.
    let (own, other, home) = (guarded(&tokens), guarded(&tokens), folder.path());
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
