//! Parsing and validation of the settings.

use std::io::Write;

use figment::providers::{Format as _, Toml};

use super::*;

fn file(text: &str) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
    file.write_all(text.as_bytes()).expect("written");
    file
}

fn args(file: &tempfile::NamedTempFile) -> ServeArgs {
    ServeArgs {
        config: Some(file.path().to_path_buf()),
        ..ServeArgs::default()
    }
}

const EXAMPLE: &str = include_str!("../../../../examples/millrace.example.toml");

#[test]
fn the_example_file_equals_the_defaults() {
    let from_file: Config = Figment::from(Toml::string(EXAMPLE))
        .extract()
        .expect("every key without a comment sign is there");
    assert_eq!(from_file, Config::default());
}

#[test]
fn the_example_file_shows_every_setting() {
    // Settings whose default is computed at startup are commented out.
    let is_setting = |line: &&str| line.contains(" = ") && !line.starts_with("# ");
    let settings: Vec<&str> = EXAMPLE
        .lines()
        .map(|line| {
            line.strip_prefix('#')
                .filter(|it| !it.starts_with(' '))
                .unwrap_or(line)
        })
        .filter(is_setting)
        .collect();
    let all: Config = Figment::from(Toml::string(&settings.join("\n")))
        .extract()
        .expect("every setting is a right one");
    let shown = serde_json::to_value(&all).expect("an object");
    let shown = shown.as_object().expect("an object");
    assert_eq!(settings.len(), shown.len(), "{settings:#?}");
    for (key, value) in shown {
        assert!(!value.is_null(), "{key} is missing");
    }
}

#[test]
fn the_example_file_names_every_environment_variable() {
    use clap::Args as _;
    let serve = ServeArgs::augment_args(clap::Command::new("serve"));
    for flag in serve.get_arguments() {
        let variable = flag
            .get_env()
            .and_then(|it| it.to_str())
            .unwrap_or_default();
        let key = variable.trim_start_matches("MILLRACE_").to_lowercase();
        let is_shown = key == "config" || EXAMPLE.contains(&format!("{key} = "));
        assert!(is_shown && !key.is_empty(), "{flag:?}");
    }
}

#[test]
fn flags_win_over_the_file_which_wins_over_the_defaults() {
    let file = file("listen = \"127.0.0.1:1\"\nnode = 7\n");
    let mut args = args(&file);
    args.listen = Some(ListenAddress::local(2));
    let config = Config::load(&args).expect("valid");
    assert_eq!(
        (config.listen, config.node, config.peer_listen),
        (ListenAddress::local(2), 7, ListenAddress::local(7441))
    );
}

#[test]
fn an_unknown_key_is_refused_by_name() {
    let file = file("listen_on = \"127.0.0.1:1\"\n");
    let error = Config::load(&args(&file)).expect_err("unknown");
    assert!(error.to_string().contains("listen_on"), "{error}");
}

#[test]
fn a_wrong_value_names_its_key_and_what_would_be_right() {
    for (wrong, parts) in [
        ("listen = \"nowhere\"\n", ["listen", "HOST:PORT"]),
        ("peer_listen = \"7441\"\n", ["peer_listen", ":7441"]),
        ("cluster = \"1=:7441\"\n", ["cluster", "a host and a port"]),
    ] {
        let error = Config::load(&args(&file(wrong))).expect_err(wrong);
        for part in parts {
            assert!(error.to_string().contains(part), "{wrong}: {error}");
        }
    }
}

#[test]
fn a_name_and_a_bare_port_can_be_listened_on() {
    let file = file("listen = \":7440\"\npeer_listen = \"localhost:7441\"\n");
    let config = Config::load(&args(&file)).expect("valid");
    assert_eq!(config.listen.to_string(), ":7440");
    assert_eq!(config.peer_listen.to_string(), "localhost:7441");
}

#[test]
fn threads_are_bounded() {
    let threads = |text| Config::load(&args(&file(text))).map(|it| it.threads);
    assert_eq!(threads("threads = 256\n").expect("fits"), Some(256));
    for wrong in ["threads = 0\n", "threads = 257\n"] {
        assert!(threads(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn the_idle_timeout_is_bounded() {
    let seconds = |text| Config::load(&args(&file(text))).map(|it| it.idle_timeout_seconds);
    assert_eq!(seconds("").expect("the default"), 75);
    assert_eq!(seconds("idle_timeout_seconds = 620\n").expect("fits"), 620);
    for wrong in [
        "idle_timeout_seconds = 0\n",
        "idle_timeout_seconds = 86401\n",
    ] {
        assert!(seconds(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn origins_are_what_browsers_send() {
    let load = |origin: &str| Config::load(&args(&file(&format!("cors_origins = [{origin:?}]\n"))));
    for right in [
        "*",
        "https://example.com",
        "http://localhost:3000",
        "http://[::1]:3000",
    ] {
        assert_eq!(load(right).expect(right).cors_origins, [right]);
    }
    for wrong in [
        "example.com",
        "https://example.com/",
        "https://a.com/b",
        "https://*.a.com",
        "https://A.com",
        "",
    ] {
        let error = load(wrong).expect_err(wrong);
        assert!(error.to_string().contains("cors_origins"), "{error}");
    }
}

#[test]
fn the_public_url_is_one_origin() {
    let load = |url: &str| Config::load(&args(&file(&format!("public_url = {url:?}\n"))));
    assert!(load("https://queues.example.com").is_ok());
    let error = load("*").expect_err("no address");
    assert!(error.to_string().contains("public_url"), "{error}");
}

#[test]
fn data_groups_are_bounded() {
    assert_eq!(
        Config::load(&args(&file("groups = 16\n")))
            .map(|it| it.groups)
            .ok(),
        Some(Some(16))
    );
    for wrong in ["groups = 0\n", "groups = 33\n"] {
        let error = Config::load(&args(&file(wrong))).expect_err("out of range");
        assert!(error.to_string().contains("1 to 32"), "{error}");
    }
}

#[test]
fn a_mail_server_has_a_sender_and_a_password_that_is_not_shown() {
    let load = |text: &str| Config::load(&args(&file(text)));
    let url = "smtp_url = \"smtps://me:pa55word@mail.example.org\"\n";
    let config = load(&format!("{url}smtp_from = \"millrace@example.org\"\n")).expect("valid");
    assert!(!format!("{config:?}").contains("pa55word"), "{config:?}");
    for wrong in [url, "smtp_from = \"millrace@example.org\"\n"] {
        assert!(load(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn a_missing_file_is_an_error() {
    let args = ServeArgs {
        config: Some(PathBuf::from("/nowhere/millrace.toml")),
        ..ServeArgs::default()
    };
    assert!(Config::load(&args).is_err());
}

#[test]
fn a_cluster_names_this_node() {
    assert!(Config::load(&args(&file("cluster = \"1=a:1\"\n"))).is_ok());
    assert!(Config::load(&args(&file("node = 2\ncluster = \"1=a:1,2=b:2\"\n"))).is_ok());
    assert!(Config::load(&args(&file("node = 2\ncluster = \"1=a:1\"\n"))).is_err());
}
