//! Finds the credentials of AWS and Tencent Cloud where the vendors' own tools keep them: in
//! variables, and then in profiles. No server is asked, so SSO and roles need `credential_process`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use configparser::ini::Ini;
use jiff::Timestamp;
use serde::Deserialize;

use crate::failure::Usage;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Credentials {
    #[serde(rename = "AccessKeyId")]
    pub(crate) key_id: String,
    #[serde(rename = "SecretAccessKey")]
    pub(crate) secret: String,
    pub(crate) session_token: Option<String>,
    /// In RFC 3339.
    pub(crate) expiration: Option<String>,
}

/// The settings of one profile.
type Settings = BTreeMap<String, String>;

/// Reads an environment variable, unless it is blank.
pub(crate) fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    Some(value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// Finds AWS credentials: in the variables, or else the profile's keys, or else from its
/// `credential_process`.
pub(crate) fn aws() -> Result<Credentials, Usage> {
    let names = [
        "AWS_ACCESS_KEY_ID",
        "AWS_SECRET_ACCESS_KEY",
        "AWS_SESSION_TOKEN",
    ];
    let missing = "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE";
    if variable(names[0]).is_some() {
        let mut credentials = look_up(names, variable, missing)?;
        credentials.expiration = variable("AWS_CREDENTIAL_EXPIRATION");
        return credentials.check_expiry();
    }

    let name = profile_name();
    let profile = aws_profile()?;
    let uses_role = profile
        .keys()
        .any(|key| key == "role_arn" || key.starts_with("sso_"));
    // In a profile with a role, the keys only serve to assume that role.
    if uses_role && !profile.contains_key("credential_process") {
        return Err(Usage::new(format!(
            "AWS profile {name} uses SSO or a role: select a profile with `credential_process = \
             aws configure export-credentials --profile {name}`"
        )));
    }

    let names = [
        "aws_access_key_id",
        "aws_secret_access_key",
        "aws_session_token",
    ];
    let has_keys = profile.contains_key(names[0]) && !uses_role;
    match profile.get("credential_process") {
        Some(command) if !has_keys => from_process(command)?.check_expiry(),
        _ => look_up(names, |key| profile.get(key).cloned(), missing)?.check_expiry(),
    }
}

pub(crate) fn tencent() -> Result<Credentials, Usage> {
    let missing = "no credentials: set TENCENTCLOUD_SECRET_ID and TENCENTCLOUD_SECRET_KEY";
    let names = [
        "TENCENTCLOUD_SECRET_ID",
        "TENCENTCLOUD_SECRET_KEY",
        "TENCENTCLOUD_SESSION_TOKEN",
    ];
    if variable(names[0]).is_some() {
        return look_up(names, variable, missing)?.check_expiry();
    }

    let file = file("TENCENTCLOUD_CREDENTIALS_FILE", ".tencentcloud/credentials");
    let profile = read_section(file, &["default"])?.unwrap_or_default();
    let names = ["secret_id", "secret_key", "token"];
    look_up(names, |key| profile.get(key).cloned(), missing)?.check_expiry()
}

/// Reads the selected AWS profile. The credentials file overrides the configuration file.
pub(crate) fn aws_profile() -> Result<Settings, Usage> {
    let name = profile_name();
    let prefixed_name = format!("profile {name}");
    let mut titles = vec![prefixed_name.as_str()];
    // Only the default profile may omit the prefix in the configuration file.
    if name == "default" {
        titles.push(&name);
    }

    let config = read_section(file("AWS_CONFIG_FILE", ".aws/config"), &titles)?;
    let keys_file = file("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials");
    let keys = read_section(keys_file, &[&name])?;

    if config.is_none() && keys.is_none() && name != "default" {
        let why = format!("AWS profile {name} is in neither ~/.aws/config nor ~/.aws/credentials");
        return Err(Usage::new(why));
    }
    Ok(config.into_iter().chain(keys).flatten().collect())
}

fn profile_name() -> String {
    let name = variable("AWS_PROFILE").or_else(|| variable("AWS_DEFAULT_PROFILE"));
    name.unwrap_or_else(|| "default".to_owned())
}

/// Returns the path in the variable `name`, or else `in_home` below the home directory.
fn file(name: &str, in_home: &str) -> Option<PathBuf> {
    let default_path = || Some(PathBuf::from(variable("HOME")?).join(in_home));
    variable(name).map(PathBuf::from).or_else(default_path)
}

/// Reads the first of the sections `titles` that a file has. A missing file has none.
fn read_section(file: Option<PathBuf>, titles: &[&str]) -> Result<Option<Settings>, Usage> {
    let Some(file) = file.filter(|file| file.is_file()) else {
        return Ok(None);
    };
    let text =
        millrace_trust::text::read(&file).map_err(|error| Usage::new(format!("{error:#}")))?;

    let mut ini = Ini::new_cs();
    ini.set_default_section("");
    // Indented settings belong to the key above them, such as `s3`.
    ini.set_multiline(true);
    ini.set_inline_comment_symbols(Some(&[]));
    // The parser's error could quote a secret.
    let invalid = |_| Usage::new(format!("{} is not an INI file", file.display()));
    let mut sections = ini.read(text).map_err(invalid)?;

    let Some(section) = titles.iter().find_map(|title| sections.remove(*title)) else {
        return Ok(None);
    };
    let entries = section.into_iter();
    let settings = entries.filter_map(|(key, value)| Some((key.to_lowercase(), value?)));
    Ok(Some(
        settings.filter(|(_, value)| !value.is_empty()).collect(),
    ))
}

/// Looks up the key id, secret and session token by their `names`. `missing` is the error if one of
/// the first two is not set.
fn look_up(
    names: [&str; 3],
    get: impl Fn(&str) -> Option<String>,
    missing: &str,
) -> Result<Credentials, Usage> {
    let values = names.map(get);
    for (name, value) in names.iter().zip(&values) {
        let value = value.as_deref().unwrap_or_default();
        if !value.bytes().all(|byte| byte.is_ascii_graphic()) {
            let why = format!("{name} must be printable ASCII without spaces");
            return Err(Usage::new(why));
        }
    }

    let [Some(key_id), Some(secret), session_token] = values else {
        return Err(Usage::new(missing));
    };
    Ok(Credentials {
        key_id,
        secret,
        session_token,
        expiration: None,
    })
}

/// Runs a `credential_process`, which may talk to the user on the terminal.
fn from_process(line: &str) -> Result<Credentials, Usage> {
    let failed = |why: &str| Usage::new(format!("the profile's credential_process {why}"));
    let words = shlex::split(line).unwrap_or_default();
    let (program, arguments) = words
        .split_first()
        .ok_or_else(|| failed("is not a command"))?;

    let mut command = Command::new(program);
    command
        .args(arguments)
        .stdin(Stdio::inherit())
        .stderr(Stdio::inherit());
    let output = command
        .output()
        .map_err(|error| failed(&format!("cannot be run: {error}")))?;
    if !output.status.success() {
        return Err(failed(&format!("has failed with {}", output.status)));
    }

    let credentials = serde_json::from_slice(&output.stdout);
    credentials.map_err(|_| failed("must print JSON with AccessKeyId and SecretAccessKey"))
}

impl Credentials {
    /// Fails if the credentials have expired.
    fn check_expiry(self) -> Result<Self, Usage> {
        let Some(text) = &self.expiration else {
            return Ok(self);
        };
        let why = match text.parse::<Timestamp>() {
            Ok(at) if at > Timestamp::now() => return Ok(self),
            Ok(at) => format!("the credentials expired at {at}: get new ones"),
            Err(_) => "the expiration of the credentials is not an RFC 3339 time".to_owned(),
        };
        Err(Usage::new(why))
    }
}
