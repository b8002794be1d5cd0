//! Suggests Millrace's commands and flags for the terms of other brokers and tools.
//!
//! clap suggests similar spellings (`--delay-seconds` for `--delay`). These tables cover synonyms
//! (`--visibility-timeout`, `consume`).

use std::ffi::OsString;

use clap::Command;
use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Our flags, some with a value, and their synonyms in other tools. The first flag that the command
/// has is suggested. A name without dashes is a positional argument.
const FLAGS: &[(&[&str], &str)] = &[
    (
        &["--server"],
        "--broker --brokers --broker-list --bootstrap-server --bootstrap-servers --endpoint --endpoint-url --url --uri --host \
         --hostname --address --addr --base-url --port -p -h -s -u",
    ),
    (
        &["--listen"],
        "--port --bind --bind-address --http-port --http --host --address --addr -p -l",
    ),
    (
        &["--data"],
        "--data-dir --datadir --data-directory --data-path --dir --store --store-dir --storage \
             --path -d",
    ),
    (
        &["--peer-listen"],
        "--peer-port --cluster-port --cluster-listen --raft-listen --raft-port --peer-address",
    ),
    (
        &["--cluster"],
        "--peers --seeds --join --initial-cluster --members --nodes --voters --routes",
    ),
    (&["--node"], "--id --node-id --server-id --broker-id"),
    (&["--log-format json", "--output json"], "--json --log-json"),
    (&["--log-format"], "--log"),
    (
        &["--config", "--plugin-config"],
        "--conf --config-file --configuration --plugin-configuration -c -f",
    ),
    (&["--groups"], "--shards --partitions"),
    (&["--threads"], "--workers --cores"),
    (
        &["--to"],
        "--to-queue --target --target-queue --notification-endpoint --sink \
             --endpoint --destination-queue",
    ),
    (
        // Before the names: `-n` is a number where there can be one.
        &["--max", "--limit"],
        "--max-number-of-messages --max-messages --num-of-msg --max-results --max-items --count --number --num --max --limit \
         --batch-size --size -n -c",
    ),
    (
        &["name", "queue", "topic"],
        "--name --queue --queue-name --queue-url --topic --topic-name --topic-arn -q -t -n",
    ),
    (&["name"], "--subscription --subscription-name"),
    (
        &["data"],
        "--data-raw --body --message --message-body --msg --msg-body --payload --value \
             --text -d -m",
    ),
    (
        &["receipts"],
        "--receipt --receipts --receipt-handle --receipt-handles --ack-id --ack-ids --delivery-tag",
    ),
    (
        &["--visibility-seconds", "--visibility"],
        "--visibility-timeout --visible-timeout --lease --lease-seconds --lock-duration \
             --ack-deadline --ack-deadline-seconds --ack-wait",
    ),
    (
        &["--wait", "--wait-seconds"],
        "--wait-time-seconds --polling-wait-seconds --receive-message-wait-time-seconds \
             --long-poll --poll --timeout --block",
    ),
    (
        &["--ack"],
        "--auto-ack --autoack --delete --auto-delete --no-lease",
    ),
    (
        &["--deliver-at"],
        "--at --schedule --scheduled-time --deliver-time --delivery-time --not-before",
    ),
    (
        &["--delay-seconds"],
        "--delay --in --after --deliver-after --schedule --scheduled-time",
    ),
    (
        &["--retention-seconds"],
        "--retention --retention-period --message-retention-period --msg-retention-seconds",
    ),
    (&["--ttl-seconds"], "--ttl --message-ttl --expiration"),
    (&["--follow"], "--tail --watch --stream -f"),
    (
        &["--dead-letter-queue"],
        "--dlq --dlx --dead-letter --deadletter --redrive-policy --dead-letter-target-arn \
             --dead-letter-exchange",
    ),
    (
        &["--max-receives"],
        "--max-receive-count --max-deliver --max-deliveries --max-delivery-count --max-retries \
             --retries",
    ),
    (
        &["--deduplication-id"],
        "--message-deduplication-id --dedup-id --dedup --msg-id",
    ),
    (&["--id"], "--message-id --event-id"),
    (
        &["--max-message-bytes"],
        "--maximum-message-size --max-message-size --max-msg-size",
    ),
    (
        &["--max-entries"],
        "--max-length --max-msg-heap-num --max-queue-size --max-msgs --capacity",
    ),
    (
        &["--batch-file"],
        "--batch --entries --events --jsonl --ndjson --lines",
    ),
    (
        &["--file"],
        "--input --input-file --from-file --data-binary --body-file --stdin -i -f",
    ),
    (
        &["--attribute routingkey=KEY"],
        "--routing-key --routingkey",
    ),
    (&["--attribute tags=TAG"], "--tag --tags --msg-tag"),
    (
        &["--attribute partitionkey=KEY"],
        "--key --partition-key --message-group-id --group-id --group -k",
    ),
    (
        &["--attribute NAME=VALUE"],
        "--message-attributes --message-attribute --attributes --attr --extension --ext -a",
    ),
    (&["--header"], "--headers -H"),
    (&["--type"], "--event-type --kind --detail-type -t"),
    (&["--tags"], "--tag --filter-tag --filter-tags"),
    (
        &["--keys"],
        "--key --binding-key --binding-keys --routing-key --routing-keys --pattern --subject \
             --filter-subject",
    ),
    (
        &["--match"],
        "--filter --filter-policy --policy --where --filter-expression",
    ),
    (&["--scope"], "--filter-policy-scope"),
    (&["--above"], "--threshold --over --greater-than"),
    (
        &["--plugin"],
        "--function --lambda --wasm --transform --filter-plugin",
    ),
    (
        &["--prefix"],
        "--filter --search --search-word --queue-name-prefix --name-prefix",
    ),
    (
        &["--after"],
        "--next-token --page-token --marker --cursor --offset --start --from",
    ),
    (&["--cascade"], "--force --recursive -f -r"),
    (&["--kind fifo"], "--fifo --fifo-queue --ordered"),
    (
        &["--kind priority"],
        "--max-priority --x-max-priority --priorities",
    ),
    (
        &["--content-deduplication"],
        "--content-based-deduplication",
    ),
    (&["--kind"], "--type --template"),
    (
        &["--operator-tokens", "--token-file"],
        "--token --tokens --token-file --auth --api-key --username --password --credentials",
    ),
    (
        &["--tls-cert"],
        "--tls --ssl --cert --certificate --tls-certificate",
    ),
    (
        &["--ca", "--peer-ca"],
        "--cacert --ca-file --ca-cert --tls-ca --cert",
    ),
    (&["--output"], "--format --yaml -o"),
];

/// Our commands, and their synonyms in other tools. The first command that is valid at that
/// position is suggested.
const COMMANDS: &[(&[&str], &str)] = &[
    (
        &["receive"],
        "consume get fetch pull poll read recv pop dequeue receive-message listen consumer",
    ),
    (&["send"], "send-message enqueue put push add msg message"),
    (
        &["publish"],
        "produce emit pub event post fire producer publish-message",
    ),
    (
        &["ack"],
        "acknowledge delete-message ack-message commit done complete",
    ),
    (&["nack"], "release requeue return abandon"),
    (
        &["queue dead-letters", "dead-letters"],
        "dlq dlqs dead-letter dead-letters deadletter deadletters",
    ),
    (
        &["queue search", "topic search", "search"],
        "search find grep query",
    ),
    (&["reject"], "kill terminate term bury"),
    (
        &["extend"],
        "change-message-visibility touch renew modify-ack-deadline heartbeat lease",
    ),
    (&["serve"], "start run server broker up daemon launch"),
    (&["queue list"], "queues list-queues ls list"),
    (&["queue create"], "create-queue declare-queue mkqueue"),
    (&["topic list"], "topics list-topics exchanges"),
    (
        &["topic create"],
        "create-topic exchange stream channel create",
    ),
    (
        &["subscription create"],
        "subscribe sub bind binding consumer-group listener rule",
    ),
    (
        &["subscription list"],
        "subscriptions list-subscriptions bindings",
    ),
    (&["plugin list"], "plugins functions"),
    (&["plugin"], "function lambda wasm component"),
    (
        &["cluster status", "status"],
        "status health nodes members raft info node show list",
    ),
    (&["check"], "fsck verify audit doctor"),
    (&["bench"], "benchmark perf load perftest"),
    (&["completions"], "completion autocomplete"),
    (&["create", "push"], "add new make declare put mk create"),
    (&["new"], "init scaffold generate template"),
    (&["push"], "upload install store register publish"),
    (&["build"], "compile"),
    (&["plan", "check"], "validate lint"),
    (&["plan"], "diff preview"),
    (&["check"], "inspect"),
    (
        &["show"],
        "get describe info inspect stat stats count counts get-attributes status",
    ),
    (&["list"], "ls all"),
    (
        &["update"],
        "set edit modify alter configure change set-attributes",
    ),
    (&["add"], "join"),
    (
        &["delete", "remove"],
        "rm remove destroy drop del unsubscribe leave kick",
    ),
    (&["login"], "logon signin auth configure profile context"),
    (&["transfer"], "leader failover step-down"),
    (&["move"], "rebalance migrate"),
    (
        &["queue purge", "purge"],
        "clear empty flush truncate purge purge-queue",
    ),
    (&["queue peek", "peek", "events"], "browse peek look tail"),
    (&["retry"], "redrive start-message-move-task"),
    (&["resend"], "replay rewind redeliver seek"),
    (&["explain"], "dry-run simulate try"),
];

/// Words that have no equivalent command, each with a tip.
const NO_COMMANDS: &[(&str, &str)] = &[
    ("version", "'millrace --version' prints the version"),
    (
        "init setup install",
        "'millrace serve' creates its data directory automatically",
    ),
];

/// Adds a tip to the error, if the unknown word is one of the tables' words.
pub(super) fn advise(mut error: clap::Error, root: &Command, words: &[OsString]) -> clap::Error {
    let Some(word) = unknown_word(&error) else {
        return error;
    };
    let path = path(root, words);
    let command = path.last().copied().unwrap_or(root);

    let tip = match error.kind() {
        ErrorKind::UnknownArgument if word.starts_with('-') => flag_tip(command, &word),
        ErrorKind::UnknownArgument => extra_argument_tip(command).map(str::to_owned),
        ErrorKind::InvalidSubcommand => command_tip(root, &path, words, &word),
        _ => None,
    };
    if let Some(tip) = tip {
        set_tip(&mut error, tip);
    }
    error
}

/// Returns the tip for an unknown `word` in the place of a subcommand of `path`.
fn command_tip(
    root: &Command,
    path: &[&Command],
    words: &[OsString],
    word: &str,
) -> Option<String> {
    let mut suggestion = None;
    let is_first_word = path.len() == 1;
    if is_first_word {
        if let Some(tip) = no_command(word) {
            return Some(tip.to_owned());
        }
        suggestion = with_noun_first(root, words, word);
    }

    let suggestion = suggestion.or_else(|| meant_command(root, path, word))?;
    Some(format!("use '{suggestion}' instead"))
}

/// Replaces clap's suggestion with our tip.
fn set_tip(error: &mut clap::Error, tip: String) {
    for guess in [ContextKind::SuggestedArg, ContextKind::SuggestedSubcommand] {
        error.remove(guess);
    }
    let tips = vec![StyledStr::from(tip)];
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
}

/// Returns the word that clap rejected. For `--flag=value`, that is the flag.
fn unknown_word(error: &clap::Error) -> Option<String> {
    let context = [ContextKind::InvalidArg, ContextKind::InvalidSubcommand];
    context.into_iter().find_map(|kind| match error.get(kind) {
        Some(ContextValue::String(word)) => {
            Some(word.split(['=', ' ']).next().unwrap_or(word).to_owned())
        }
        _ => None,
    })
}

/// The commands that the words name, from the outermost to the innermost.
pub(super) fn path<'a>(root: &'a Command, words: &[OsString]) -> Vec<&'a Command> {
    let mut path = vec![root];
    for word in words.iter().skip(1) {
        let within = path.last().copied().unwrap_or(root);
        match within.find_subcommand(word) {
            Some(command) => path.push(command),
            None if word.to_string_lossy().starts_with('-') => {}
            None => break,
        }
    }
    path
}

/// The words with `TOPIC/NAME` as two arguments, if that is all that `error` is about. Other
/// commands and project files write a subscription that way.
pub(super) fn split_subscription(error: &clap::Error, words: &[OsString]) -> Option<Vec<OsString>> {
    let context = |kind| error.get(kind).map(ToString::to_string);
    if context(ContextKind::InvalidArg)? != "<TOPIC>" {
        return None;
    }

    let joined = context(ContextKind::InvalidValue)?;
    let (topic, name) = joined.split_once('/')?;
    let at = words.iter().position(|word| *word == *joined)?;
    Some([&words[..at], &[topic.into(), name.into()], &words[at + 1..]].concat())
}

/// The suggestions of `table` for `word`, in the order of the table.
fn suggestions<'a>(
    table: &'a [(&'a [&'a str], &'a str)],
    word: &'a str,
) -> impl Iterator<Item = &'a str> {
    table
        .iter()
        .filter(move |(_, elsewhere)| elsewhere.split_whitespace().any(|name| name == word))
        .flat_map(|(meant, _)| meant.iter().copied())
}

/// Returns the tip for the flag `word`, which `command` does not have.
fn flag_tip(command: &Command, word: &str) -> Option<String> {
    let selects = ["--reason", "--detail", "--source", "--match", "--sequence"].contains(&word);
    if selects
        && command.get_name() == "redrive"
        && command
            .get_arguments()
            .any(|argument| argument.get_long() == Some("to"))
    {
        return Some("'millrace retry QUEUE --dead' moves a selection".to_owned());
    }

    suggestions(FLAGS, word).find_map(|meant| suggest_argument(command, meant))
}

/// Returns the tip for `meant`, a suggestion of [`FLAGS`], if `command` has that argument.
fn suggest_argument(command: &Command, meant: &str) -> Option<String> {
    // Users of `--tail` or `--watch` expect to look at events, not to consume them.
    if meant == "--follow" && command.get_name() == "receive" {
        let tip = "'millrace queue peek' shows events; '--follow' consumes and deletes them";
        return Some(tip.to_owned());
    }

    let mut arguments = command.get_arguments();
    match meant.strip_prefix("--") {
        Some(option) => arguments
            .filter(|argument| !argument.is_hide_set())
            .any(|argument| argument.get_long() == option.split(' ').next())
            .then(|| format!("use '{meant}' instead")),
        None => arguments
            .find(|argument| argument.is_positional() && argument.get_id() == meant)
            .map(|argument| format!("pass {argument} without a flag")),
    }
}

/// Returns the command to suggest for a word. Searches the innermost command, and then the root.
fn meant_command(root: &Command, path: &[&Command], word: &str) -> Option<String> {
    let innermost = path.last().copied().unwrap_or(root);
    if let Some(meant) = suggestions(COMMANDS, word).find(|meant| exists(innermost, meant)) {
        let names = Vec::from_iter(path.iter().map(|command| command.get_name()));
        return Some(format!("{} {meant}", names.join(" ")));
    }

    // The word itself may be a command at the top level.
    let mut candidates = suggestions(COMMANDS, word).chain([word]);
    let meant = candidates.find(|meant| exists(root, meant))?;
    Some(format!("{} {meant}", root.get_name()))
}

/// Returns the tip of [`NO_COMMANDS`] for a word.
fn no_command(word: &str) -> Option<&'static str> {
    let row = NO_COMMANDS
        .iter()
        .find(|(words, _)| words.split(' ').any(|listed| listed == word));
    row.map(|(_, tip)| *tip)
}

/// Returns the command to suggest for a verb before its noun: `create queue`, `list topics`.
fn with_noun_first(root: &Command, words: &[OsString], verb: &str) -> Option<String> {
    let mut after = words.iter().skip_while(|word| *word != verb).skip(1);
    let noun = after.next()?.to_str()?;
    let singular = noun.strip_suffix('s').unwrap_or(noun);

    let noun = [noun, singular]
        .into_iter()
        .find_map(|noun| root.find_subcommand(noun))?;
    let verb = [verb]
        .into_iter()
        .chain(suggestions(COMMANDS, verb))
        .find(|verb| exists(noun, verb))?;
    Some(format!("{} {} {verb}", root.get_name(), noun.get_name()))
}

/// Returns whether `words`, separated by spaces, name a subcommand of `within` at any depth.
fn exists(within: &Command, words: &str) -> bool {
    let mut command = Some(within);
    for word in words.split(' ') {
        command = command.and_then(|command| command.find_subcommand(word));
    }
    command.is_some()
}

/// The tip for an extra argument: the shell probably split the data at a space.
fn extra_argument_tip(command: &Command) -> Option<&'static str> {
    let takes_data = command
        .get_positionals()
        .any(|argument| argument.get_id() == "data");
    takes_data.then_some("put data that contains spaces in single quotes, such as '{\"a\": 1}'")
}

#[cfg(test)]
mod tests;
