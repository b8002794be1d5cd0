//! The files that the broker reads: settings, secrets and certificates.

use std::fs;
use std::time::Duration;

use millrace_tests::{Broker, Cli, eventually};
use serde_json::Value;

use super::{FORMS, Folder, marked, powershell};
use crate::scene::TOKEN;

/// Made by `openssl x509 -req` without extensions.
const VERSION_1_CERTIFICATE: &str = "\
-----BEGIN CERTIFICATE-----
MIHUMIGHAhQS1Q+DEkm2wXXdg40dSwgGp06u/zAFBgMrZXAwDDEKMAgGA1UEAwwB
YTAgFw0yNjEyMjYyMTI1MjZaGA8yMTI2MTIwMjIxMjUyNlowDDEKMAgGA1UEAwwB
YTAqMAUGAytlcAMhAJgWXwqLi1dg2WRGgSGyBWo9OhdDJDlSR/s/J1nI9TsbMAUG
AytlcANBAEmlkFiEbRckEgE1sYJj0pt/Y5TOlZRAh4aq3WHgKmdJ9FhUWATVxP5+
GYQ4olozbMA/2WZLdoQ77rcgQB1zHg4=
-----END CERTIFICATE-----
";

/// Made by `openssl ca -gencrl` without `crlnumber`.
const VERSION_1_LIST: &str = "\
-----BEGIN X509 CRL-----
MIGBMDUwBQYDK2VwMAwxCjAIBgNVBAMMAWEXDTI2MTIyNjIxMjUyNloYDzIxMjYx
MjAyMjEyNTI2WjAFBgMrZXADQQAJRonIzce4Xe9ZuBsErXUcjOlprSqQmq2tEJl0
g2w9HNgQLc7b4wZ29z7tHTNq0/d0kfT9ovySAodq4CUdYNYA
-----END X509 CRL-----
";

/// A broker that is not started yet, with these settings as files of the folder.
fn broker_with(folder: &Folder, files: &[(&str, &str)]) -> Broker {
    let mut broker = Broker::with_flags(&[]);
    for (setting, file) in files {
        broker.set(&format!("MILLRACE_{setting}"), &folder.path(file));
    }
    broker
}

/// The value of a setting, as `config show` prints it.
#[track_caller]
fn setting(folder: &Folder, name: &str) -> Value {
    let shown = folder.ok("config show --config millrace.toml --output json");
    let shown: Value = serde_json::from_str(&shown).unwrap();
    let mut settings = shown["settings"].as_array().unwrap().iter();
    settings.find(|it| it["setting"] == name).unwrap()["value"].clone()
}

#[test]
fn settings_take_their_usual_spellings() {
    let folder = Folder::new();
    let settings = "data = \"~/millrace\"\naws_account = 123456789012\n\
                    cluster = [\"1=localhost:1\", \"2=localhost:2\"]\n\
                    history_bytes_max = \"128MiB\"\npush_allow = \"127.0.0.0/8\"\n";
    for form in FORMS {
        folder.write("millrace.toml", form(settings));
        assert_eq!(setting(&folder, "data"), folder.path("millrace"));
    }
    assert_eq!(setting(&folder, "aws_account"), "123456789012");
    assert_eq!(setting(&folder, "cluster"), "1=localhost:1,2=localhost:2");
    assert_eq!(setting(&folder, "history_bytes_max"), 128 << 20);
    assert_eq!(setting(&folder, "push_allow")[0], "127.0.0.0/8");

    // The data of a broker that took `~` literally stays in use.
    fs::create_dir_all(folder.path("~/millrace")).unwrap();
    assert_eq!(setting(&folder, "data"), "~/millrace");

    let show = "config show --config millrace.toml";
    folder.write("millrace.toml", "history_bytes_max = \"much\"");
    folder.fails(show, &["millrace.toml: history_bytes_max", "128MiB"]);
    folder.write("millrace.toml", "data = \"~ann/millrace\"");
    folder.fails(show, &["data", "full path"]);
}

/// Whether the broker accepts a request that is signed with this access key.
fn accepts(broker: &Broker, key: &Value) -> bool {
    let [id, secret] = ["access_key_id", "secret_access_key"].map(|it| key[it].as_str().unwrap());
    let curl = Cli::program("curl").line("--silent --fail --noproxy *");
    let curl = curl.line("--aws-sigv4 aws:amz:us-east-1:sqs --user");
    let url = format!("{}/v1/me", broker.url());
    curl.args([format!("{id}:{secret}"), url]).run().is_ok()
}

#[test]
#[ignore = "needs curl; run by tests/run integration"]
fn access_keys_survive_every_way_to_save_the_shared_secrets() {
    let mut folder = Folder::new();
    let files = [("OPERATOR_TOKENS", "token"), ("SHARED_SECRETS", "secrets")];
    let mut broker = broker_with(&folder, &files);
    let (comment, secret) = ("# the secrets of the shop\n", "fedcba9876543210fedcba98\n");
    let both = format!("{comment}{secret}");
    let mut keys: Vec<Value> = Vec::new();
    // Release 0.1.0 takes the comment of the first file for a secret.
    let saved = [
        marked(comment),
        both.clone().into(),
        marked(&format!("{secret}{comment}")),
        powershell(&both),
    ];
    for (at, secrets) in saved.iter().enumerate() {
        folder.write("secrets", secrets);
        folder.write("token", FORMS[at % FORMS.len()](&format!("{TOKEN}\n")));
        broker.restart();
        folder.connect(&broker);
        folder.ok("login < token");
        folder.ok(&format!("user create u{at} --policy developer"));
        let create = format!("key create u{at} --access-key --output json --token-file token");
        keys.push(serde_json::from_str(&folder.ok(&create)).unwrap());
        for (made, key) in keys.iter().enumerate() {
            assert!(
                accepts(&broker, key),
                "the key of file {made} with file {at}"
            );
        }
        broker.kill();
    }
    folder.write("secrets", marked("another-secret-0123456789"));
    broker.restart();
    assert!(!keys.iter().any(|key| accepts(&broker, key)));
}

/// Asserts that a broker with these files does not start, and that its log has all `parts`.
#[track_caller]
fn assert_refused(folder: &Folder, files: &[(&str, &str)], parts: &[&str]) {
    let defaults = [("TLS_CERT", "node-1.pem"), ("TLS_KEY", "node-1-key.pem")];
    let mut broker = broker_with(folder, &[&defaults[..], files].concat());
    broker.try_restart().expect_err("a file is wrong");
    let log = broker.log();
    assert!(parts.iter().all(|part| log.contains(part)), "{log}");
}

#[test]
#[ignore = "needs openssl; run by tests/run integration"]
fn errors_about_pem_files_name_the_file_and_the_fix() {
    let folder = Folder::new();
    folder.ok("cert cluster --node 1=localhost .");
    let openssl = |line: &str| Cli::program("openssl").line(line).dir(folder.path("")).ok();
    for form in ["", " -traditional"] {
        openssl(&format!(
            "pkey -in node-1-key.pem -aes128 -passout pass:word -out locked.pem{form}"
        ));
        let parts = ["locked.pem: the key is encrypted", "openssl pkey"];
        assert_refused(&folder, &[("TLS_KEY", "locked.pem")], &parts);
    }
    openssl("x509 -in node-1.pem -outform der -out node.cer");
    assert_refused(
        &folder,
        &[("TLS_CERT", "node.cer")],
        &["node.cer: this is binary"],
    );
    folder.write("old.pem", VERSION_1_CERTIFICATE);
    assert_refused(
        &folder,
        &[("TLS_CERT", "old.pem")],
        &["old.pem: ", "subjectAltName"],
    );
    folder.write("list.pem", VERSION_1_LIST);
    let files = [("CLIENT_CA", "ca.pem"), ("CLIENT_CRL", "list.pem")];
    assert_refused(&folder, &files, &["list.pem: ", "version 2"]);
    let parts = ["ca-key.pem: the key does not belong", "node-1.pem"];
    assert_refused(&folder, &[("TLS_KEY", "ca-key.pem")], &parts);
}

#[test]
fn certificates_and_providers_are_read_in_every_form() {
    let mut folder = Folder::new();
    folder.ok("cert cluster --node 1=localhost .");
    let [certificate, key, authority] =
        ["node-1.pem", "node-1-key.pem", "ca.pem"].map(|file| folder.read(file));
    folder.write("node-1.pem", marked(&certificate));
    folder.write("node-1-key.pem", powershell(&key));
    folder.write("providers.json", powershell("[]\n"));
    // `openssl pkcs12` writes names in front of the blocks, and `cat` joins marks.
    let bundle = [b"friendlyName: Zo\xeb\n".to_vec(), marked(&authority)];
    folder.write("bundle.pem", bundle.concat());
    let files = [
        ("TLS_CERT", "node-1.pem"),
        ("TLS_KEY", "node-1-key.pem"),
        ("OPERATOR_TOKENS", "operator-token"),
        ("IDENTITY_PROVIDERS", "providers.json"),
    ];
    let mut broker = broker_with(&folder, &files);
    broker.spawn();
    broker.try_listen().expect("the files are right");
    folder.connect(&broker);
    let whoami = "whoami --ca bundle.pem --token-file operator-token";
    eventually("a response over TLS", Duration::from_secs(60), || {
        folder.run(whoami).is_ok()
    });
}
