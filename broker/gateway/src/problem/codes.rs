//! The table of error codes, each with its status, meaning and remedy. `GET /openapi.json`,
//! `millrace error CODE` and `broker/docs/reference/errors.md` are generated from it. Every code in
//! a response must be listed here, which debug builds assert.

use http::StatusCode;

/// An error code, as it appears in the `code` field of a problem.
#[derive(Debug)]
pub struct Code {
    /// The HTTP status; 0 for codes that are not responses, such as the reasons of parked events
    /// and the CLI's own errors.
    pub status: u16,
    /// The code in snake_case; it never changes its meaning.
    pub name: &'static str,
    /// The meaning, in one sentence.
    pub about: &'static str,
    /// The remedy, in one or two sentences, with code in backticks.
    pub fix: &'static str,
}

/// Shorthand for the table.
const fn code(status: u16, name: &'static str, about: &'static str) -> Code {
    Code::new(status, name, about)
}

impl Code {
    /// Creates a code. Add its remedy with [`Code::fix`].
    #[must_use]
    pub const fn new(status: u16, name: &'static str, about: &'static str) -> Self {
        Self {
            status,
            name,
            about,
            fix: "",
        }
    }

    /// Sets the remedy.
    #[must_use]
    pub const fn fix(mut self, fix: &'static str) -> Self {
        self.fix = fix;
        self
    }
}

/// All codes of responses, sorted by status and then by name. Each name occurs once.
#[rustfmt::skip]
pub const CODES: &[Code] = &[
    code(400, "attribute_too_large", "A CloudEvents attribute is longer than allowed.")
        .fix("Keep the value below 16 KiB, and put longer values in the data."),
    code(400, "conflicting_data", "An event has both `data` and `data_base64`.")
        .fix("Send `data` for JSON and text, or `data_base64` for bytes."),
    code(400, "duplicate_attribute", "A CloudEvents attribute is given twice.")
        .fix("Send each `ce-` header once."),
    code(400, "duplicate_field", "A field of the body is given twice.")
        .fix("Remove one of the two."),
    code(400, "empty_batch", "A batch contains no events.")
        .fix("Send at least one event."),
    code(400, "incomplete_body", "The body ended before its announced length.")
        .fix("Check for a proxy or timeout that aborts requests, and retry."),
    code(400, "invalid_account", "The account is not a 12-digit number, or is not allowed here.")
        .fix("Use the number from `millrace account list`, either in the `Millrace-Account` header or as a name prefix."),
    code(400, "invalid_attribute", "A CloudEvents attribute has a value or a name that is not allowed.")
        .fix("Use only lowercase letters and digits in names. Percent-encode `ce-` headers, unless the broker runs with `serve --ce-headers literal`."),
    code(400, "invalid_data", "The data of an event cannot be parsed.")
        .fix("Send data that matches its `datacontenttype`; JSON may be nested at most 120 levels deep."),
    code(400, "invalid_event", "An event is not a JSON object.")
        .fix("Send an object with `id`, `source`, `type` and `specversion`, or plain data without `ce-` headers."),
    code(400, "invalid_header", "A request header has a value that is not allowed.")
        .fix("`pointer` names the header, and `detail` the allowed values."),
    code(400, "invalid_host", "The request does not have exactly one valid `Host` header.")
        .fix("Send one `Host` header, with the name and the port of the broker."),
    code(400, "invalid_name", "A name in the path is not allowed.")
        .fix("Use at most 256 letters, digits, `.`, `_` and `-`, and do not start with a dot."),
    code(400, "invalid_node", "The node id in the path is not a positive whole number.")
        .fix("`millrace cluster status` shows the node ids."),
    code(400, "invalid_object", "An object is not `KIND:NAME`, `queues` or `topics`.")
        .fix("Put the kind before the name, as in `queue:orders`."),
    code(400, "invalid_parameter", "A query parameter has a value that is not allowed.")
        .fix("`pointer` names the parameter, and `detail` the allowed values."),
    code(400, "invalid_range", "The time range ends before it starts, or has too many points.")
        .fix("Set `from` before `to`, or use a larger `step`."),
    code(400, "invalid_sequence", "The sequence in the path is not a whole number.")
        .fix("`millrace topic events TOPIC` and `millrace queue peek QUEUE` show the sequences."),
    code(400, "invalid_value", "A field of the body has a value of the wrong type or form.")
        .fix("`pointer` names the field, and `detail` the allowed values."),
    code(400, "invalid_version", "The version of the plugin or lookup in the path is not allowed.")
        .fix("A version has 1 to 64 letters, digits, `.`, `_`, `+` and `-`, as in `1.0.0`."),
    code(400, "malformed_encoding", "The body does not match its `Content-Encoding`.")
        .fix("Encode the body with gzip or zstd, or remove `Content-Encoding`."),
    code(400, "malformed_json", "The body is not JSON.")
        .fix("`detail` gives the position of the syntax error. In a shell, put JSON in single quotes."),
    code(400, "malformed_request", "The request is not HTTP/1.1.")
        .fix("Use the broker's client address, with `http://` or `https://` to match its configuration."),
    code(400, "missing_attribute", "A required CloudEvents attribute is missing.")
        .fix("Give the event `id`, `source`, `type` and `specversion`, or send no `ce-` header at all."),
    code(400, "missing_field", "A required field of the body is missing.")
        .fix("`pointer` names the field that is missing."),
    code(400, "receipt_invalid", "A receipt was not issued by this queue.")
        .fix("Send the `receipt` unchanged, to the queue that the message came from."),
    code(400, "too_many_attributes", "An event has more extension attributes than allowed.")
        .fix("Move attributes that no filter uses into the data."),
    code(400, "too_many_objects", "The request names no object, or more than allowed.")
        .fix("Request up to 20 objects for history, and up to 200 for live metrics."),
    code(400, "unknown_field", "The body has a field that this version of the broker does not know.")
        .fix("Check the spelling, and whether the field needs a newer broker: `GET /openapi.json` lists the supported fields."),
    code(400, "unknown_parameter", "The query has a parameter that the route does not have.")
        .fix("Check the spelling: `GET /openapi.json` lists the parameters of each route."),
    code(400, "unsupported_specversion", "The CloudEvents version is not 1.0.")
        .fix("Send `specversion` 1.0."),
    code(400, "unsupported_value", "A field of the body has a value that is not one of the allowed values.")
        .fix("`detail` lists the allowed values."),
    code(401, "invalid_credentials", "The token, or the access key that signed the request, is not valid.")
        .fix("Check whether the key was deleted or mistyped. `millrace key create USER` creates a new one."),
    code(401, "invalid_signature", "The signature of a webhook is missing or wrong, or the topic accepts no webhooks.")
        .fix("Check the URL, and compare the sender's scheme and secret with the topic's. `millrace topic show NAME` has the scheme, and the number of usable secrets."),
    code(401, "request_expired", "The request was signed too long ago, or the clock of the client is wrong.")
        .fix("Synchronize the clocks of client and broker: they may differ by a few minutes at most."),
    code(401, "unauthenticated", "Authentication required: the request has no token.")
        .fix("Send `Authorization: Bearer TOKEN`. For commands, run `millrace login`, or set `MILLRACE_TOKEN` or `--token-file`."),
    code(403, "forbidden", "The policies of the user, or the restriction of the key, do not allow the request.")
        .fix("`detail` names the missing permission; an administrator can add it to one of your policies."),
    code(403, "foreign_page", "The request is cross-origin, or addresses a local-only broker by a name other than `localhost`.")
        .fix("Allow the origin or name with `serve --cors-origins`. Behind a proxy, set the broker's own address with `serve --public-url`."),
    code(403, "untrusted_plugin", "The broker accepts only plugins signed with a trusted key.")
        .fix("Sign the component: `millrace plugin push NAME@VERSION FILE --sign KEY`."),
    code(404, "account_not_found", "The account does not exist.")
        .fix("`millrace account list` shows the accounts; `millrace account create NUMBER` creates one."),
    code(404, "alarm_not_found", "The alarm does not exist.")
        .fix("`millrace alarm list` shows the alarms; `millrace alarm create NAME` creates one."),
    code(404, "backtest_not_found", "The backtest does not exist, or the node that ran it no longer has it.")
        .fix("Start a new one: `millrace plugin backtest NAME@VERSION --on TOPIC/SUBSCRIPTION`."),
    code(404, "change_not_found", "The change does not exist, is no longer kept, or has a member that you may not read.")
        .fix("`millrace changes` lists the changes."),
    code(404, "collaborator_not_found", "The account has no such collaborator.")
        .fix("`millrace collaborator list` shows the collaborators."),
    code(404, "cursor_not_found", "The subscription runs at publish time, so it has no cursor.")
        .fix("Create a subscription with `--run from-events`, or redrive the parked events."),
    code(404, "deployment_not_found", "The deployment does not exist, or is no longer in the history.")
        .fix("`millrace plugin history TOPIC/SUBSCRIPTION` lists the deployments."),
    code(404, "event_not_kept", "The topic does not retain an event with this sequence.")
        .fix("`millrace topic events TOPIC` lists the retained events; the topic's `retention_seconds` and `retention_bytes` limit them."),
    code(404, "import_not_found", "An import of a plugin's state has expired or was replaced, or its topic has moved.")
        .fix("Start the import again."),
    code(404, "key_not_found", "The user has no such key.")
        .fix("`millrace key list USER` shows the keys of the user."),
    code(404, "link_not_found", "The link does not exist.")
        .fix("`millrace link list` shows the links; `millrace link create NAME` creates one."),
    code(404, "lookup_not_found", "The lookup, or this version of it, does not exist.")
        .fix("`millrace lookup list` shows the lookups; `millrace lookup push NAME FILE` stores one."),
    code(404, "message_not_found", "The queue has no such message.")
        .fix("The message was acknowledged, expired, purged or moved. If it came through a topic, `millrace explain TOPIC ID` shows more."),
    code(404, "node_not_found", "The node is not a member of the cluster.")
        .fix("`millrace cluster status` shows the nodes."),
    code(404, "not_found", "No route matches this path.")
        .fix("Check the spelling: `GET /openapi.json` lists all paths."),
    code(404, "notifier_not_found", "The notifier does not exist.")
        .fix("`millrace notifier list` shows the notifiers; `millrace notifier create NAME` creates one."),
    code(404, "parked_event_not_found", "The parked list has no event with this sequence.")
        .fix("`millrace parked list TOPIC/SUBSCRIPTION` lists the parked events with their sequences."),
    code(404, "plugin_not_found", "The plugin, or this version of it, does not exist.")
        .fix("`millrace plugin list` shows the plugins; `millrace plugin push NAME@VERSION FILE` stores one."),
    code(404, "policy_not_found", "The policy does not exist.")
        .fix("`millrace policy list` shows the policies; `millrace policy create NAME` creates one. For a queue or topic, use `millrace queue policy set NAME` or `millrace topic policy set NAME`."),
    code(404, "queue_not_found", "The queue does not exist.")
        .fix("`millrace queue list` shows the queues; `millrace queue create NAME` creates one. To receive a topic's events, use a queue from `millrace subscription list TOPIC`."),
    code(404, "redo_not_found", "The subscription has no redo.")
        .fix("`millrace plugin redo NAME@VERSION --on TOPIC/SUBSCRIPTION --from N` starts one."),
    code(404, "redrive_not_found", "The redrive does not exist, or is no longer in the history.")
        .fix("A queue keeps its last ten redrives: `GET /v1/queues/{queue}/redrives` lists them."),
    code(404, "schedule_not_found", "The schedule does not exist.")
        .fix("`millrace schedule list` shows the schedules; `millrace schedule create NAME` creates one."),
    code(404, "silence_not_found", "The silence does not exist, or it ended more than a day ago.")
        .fix("`millrace silence list` shows the silences; `millrace silence create NAME` creates one."),
    code(404, "subscription_not_found", "The subscription does not exist.")
        .fix("`millrace subscription list TOPIC` shows the subscriptions of a topic."),
    code(404, "team_not_found", "The team does not exist.")
        .fix("`millrace team list` shows the teams; `millrace team create NAME` creates one."),
    code(404, "topic_not_found", "The topic does not exist.")
        .fix("`millrace topic list` shows the topics, and `millrace topic create NAME` creates one. To send to a queue, use `millrace send QUEUE`."),
    code(404, "transaction_not_found", "The queue has no such transaction.")
        .fix("The transaction was dropped or is too old. Check your own database to see whether it must be repeated."),
    code(404, "user_not_found", "The user does not exist.")
        .fix("`millrace user list` shows the users; `millrace user create NAME` creates one."),
    code(404, "version_not_found", "The version does not exist, or is no longer kept.")
        .fix("`millrace plugin versions TOPIC/SUBSCRIPTION` lists the versions."),
    code(405, "method_not_allowed", "The path does not support this method.")
        .fix("Use one of the methods in the `Allow` header."),
    code(408, "request_timeout", "The body did not arrive in time.")
        .fix("Send smaller requests, or check for a slow network."),
    code(409, "already_exists", "The resource exists with a different value that cannot be changed.")
        .fix("Choose another name or version, or keep the existing value."),
    code(409, "change_ended", "The change is no longer on trial.")
        .fix("`millrace changes NUMBER` shows its outcome."),
    code(409, "change_open", "A change on the same topics is on trial, or subscriptions still process its events.")
        .fix("`millrace changes NUMBER` shows what it waits for. `millrace promote NUMBER` or `millrace rollback NUMBER` ends a trial. If you cannot see it, it is another team's: ask them or an administrator."),
    code(409, "change_superseded", "A member of the change was edited later, so a rollback would give a routing that nobody wrote, and a redo cannot tell whether it was a mistake or a fix. Or there is an objection to the rollback.")
        .fix("`millrace changes` lists the later changes. Roll back the latest, apply the routing that you want, or add the `--accept` that `detail` names. Give a redo `--mistake` or `--fix`."),
    code(409, "cluster_conflict", "The current cluster membership does not allow the change.")
        .fix("`detail` gives the reason; `millrace cluster status` shows the members."),
    code(409, "consent_needed", "The plugin version needs more permissions than the current one, and `accept` does not list them all.")
        .fix("Review the permissions, and repeat the command with `--accept` for each."),
    code(409, "dead_letter_cycle", "The dead-letter queues would form a cycle.")
        .fix("Choose a dead-letter queue that has no dead-letter queue of its own."),
    code(409, "dead_letter_not_allowed", "The dead-letter queue does not accept dead letters from this queue.")
        .fix("Add the queue to `dead_letter_sources` of the dead-letter queue."),
    code(409, "default_account_only", "Only the default account, which owns the broker, can have alarms on nodes and groups.")
        .fix("Ask the broker's operator to create the alarm without `--account`."),
    code(409, "deployment_ended", "The deployment has ended.")
        .fix("`millrace plugin history TOPIC/SUBSCRIPTION` shows its outcome."),
    code(409, "deployment_open", "The subscription or admission has a canary or a state migration in progress.")
        .fix("End the canary first: `millrace plugin promote TOPIC/SUBSCRIPTION` or `millrace plugin rollback TOPIC/SUBSCRIPTION`. A migration ends by itself."),
    code(409, "erasure_too_broad", "An erasure selects more than a tenth of a topic's retained events.")
        .fix("Check the selection with `millrace erase --dry-run`. If it is right, add `--allow-broad`."),
    code(409, "events_not_stored", "A subscription runs from events that the topic would not retain.")
        .fix("`detail` gives the reason. The topic needs `retention_bytes`, and events from another topic are not retained. Deliver those to a queue with `push: {topic: …}` instead."),
    code(409, "groups_differ", "A topic of a transaction is in a different data group than its queue, or would be after a move.")
        .fix("Bring them into one group with `millrace cluster move`. Before a move, finish the open transactions that name topics."),
    code(409, "in_use", "The resource is in use by another resource.")
        .fix("`detail` names the other resource: change or delete it first."),
    code(409, "kinds_differ", "Two queues are of different kinds.")
        .fix("Create the dead-letter queue with the `kind` of its source."),
    code(409, "limit_reached", "The limit on resources of this kind is reached.")
        .fix("Delete unused resources."),
    code(409, "link_to_itself", "A link leads to its own cluster.")
        .fix("Correct the URLs of the link. Within a cluster, use a subscription."),
    code(409, "message_leased", "The message is leased to a consumer.")
        .fix("Wait until the lease ends, or acknowledge the message with its receipt."),
    code(409, "move_in_progress", "The change is not possible while a queue or topic is moving to another group.")
        .fix("Wait until the queue or topic shows neither `moving` nor `partitioning.raised_from`."),
    code(409, "no_transactions", "Transactions are not enabled for the queue.")
        .fix("Set `transactions` on the queue."),
    code(409, "other_account", "The request refers to a resource of another account, which is not allowed here.")
        .fix("Use a resource of the same account. Only a subscription can deliver to another account's queue."),
    code(409, "queue_not_empty", "The queue is not empty, and the request deletes it only if it is.")
        .fix("`millrace queue peek NAME` shows the messages; without `--if-empty` they are deleted with the queue."),
    code(409, "redo_running", "A redo of the subscription is running.")
        .fix("Wait for the redo to finish, or cancel it: `millrace plugin redo --on TOPIC/SUBSCRIPTION --cancel`."),
    code(409, "redrive_running", "A redrive of the queue is running.")
        .fix("Wait for the redrive to finish, or cancel it."),
    code(409, "rewind_off", "The queue does not retain acked messages.")
        .fix("Set `rewind_seconds` on the queue. Messages acked after that can be restored."),
    code(409, "secret_unreadable", "A node lacks the shared secret that seals a secret lookup.")
        .fix("Give all nodes the same `--shared-secrets` file. If that secret is lost, push the lookup again under the same version."),
    code(409, "single_group", "The cluster has one data group, so nothing can move.")
        .fix("Add groups with `millrace cluster balance --groups N`."),
    code(409, "state_not_empty", "An import would replace the keys and timers of a plugin.")
        .fix("Let the subscription run until the state is empty, or delete the state with the import: `--reset`."),
    code(409, "transaction_closed", "The transaction has already ended with the opposite outcome.")
        .fix("`detail` says whether the transaction was committed or rolled back. That cannot be changed."),
    code(409, "upgrade_first", "The request needs a newer format than the cluster has.")
        .fix("Upgrade all nodes, and start them without `--format-version-max`; `millrace cluster status` shows the format."),
    code(410, "receipt_expired", "The lease of a receipt has expired.")
        .fix("The message is ready again or leased to another consumer. Process messages faster, extend the lease, or raise the queue's `visibility_seconds`."),
    code(412, "precondition_failed", "The `If-Match` or `If-None-Match` condition failed.")
        .fix("The resource was changed concurrently: fetch it again and repeat your change."),
    code(413, "batch_too_large", "A request has more events, receipts or bytes than allowed.")
        .fix("Send fewer events or receipts in one request."),
    code(413, "body_too_large", "The body is larger than allowed.")
        .fix("Send smaller requests; `detail` has the limit."),
    code(413, "component_too_large", "The WebAssembly component is larger than allowed.")
        .fix("Build the plugin without debug information; the limit is 64 MiB."),
    code(413, "lookup_too_large", "The lookup is larger than allowed.")
        .fix("Remove the columns or rows that no plugin needs. The limit is 64 MiB of JSON lines, or 64 KiB for a secret lookup."),
    code(413, "message_too_large", "An event is larger than allowed.")
        .fix("Send less data, or store the data elsewhere and send a reference. The `max_message_bytes` of the topic or queue may be lower than the broker's limit of 1 MiB."),
    code(413, "plans_too_large", "An event would produce more deliveries and edited events than a request may hold, or the request has exhausted its filter budget.")
        .fix("Publish fewer events in one request, and without `explain`."),
    code(414, "uri_too_long", "Path and query are longer than allowed.")
        .fix("Put long values into the body."),
    code(415, "unsupported_encoding", "The `Content-Encoding` of the body is not supported.")
        .fix("Use gzip or zstd, or no encoding."),
    code(415, "unsupported_media_type", "The route does not support the `Content-Type` of the body.")
        .fix("Send `Content-Type: application/json`, or the type that `detail` names."),
    code(422, "cannot_redrive", "The entries cannot be moved to that queue.")
        .fix("Set `to` to a queue of the same `kind`, other than the dead-letter queue itself."),
    code(422, "conflicting_settings", "Two settings exclude each other, or one requires another.")
        .fix("`detail` names the settings."),
    code(422, "filters_too_expensive", "The filters of the subscriptions need more steps for an event than allowed.")
        .fix("Publish fewer values in the filtered fields, or use fewer filter conditions: exact values and prefixes are cheapest."),
    code(422, "idempotency_key_reused", "The `Idempotency-Key` was used with a different request.")
        .fix("Use a new key for each request, and reuse it only for retries."),
    code(422, "impure_plugin", "The plugin returns a different result for an event when it is passed alone.")
        .fix("Make the plugin depend only on the event and its configuration, and keep no data between calls."),
    code(422, "invalid_address", "The address of a node is not `HOST:PORT`.")
        .fix("Use the node's peer address, as in `four:7441`."),
    code(422, "invalid_component", "The uploaded bytes are not a plugin that the broker can run.")
        .fix("`errors` lists the problems. `millrace plugin build` compiles a plugin to a \
            valid component."),
    code(422, "invalid_filter", "A subscription filter has invalid syntax.")
        .fix("`pointer` gives the position in the filter, and `detail` what is allowed there."),
    code(422, "invalid_lookup", "The uploaded lines are not a lookup.")
        .fix("`detail` names the line and the cause. `millrace lookup push` converts CSV and JSON files."),
    code(422, "invalid_schedule", "A schedule has an invalid `cron` or `time_zone`, or is never due.")
        .fix("Write `cron` as in `0 9 * * MON-FRI`, and `time_zone` as in `Europe/Berlin`."),
    code(422, "invalid_schema", "A JSON Schema cannot be compiled.")
        .fix("`detail` says where the JSON Schema is wrong."),
    code(422, "invalid_url", "A URL is not one that the broker can post to.")
        .fix("Use a public `http` or `https` address. For private networks, start the broker with `--push-allow`."),
    code(422, "missing_partition_key", "An event has no `partitionkey`, and its topic or queue needs one.")
        .fix("Set the event's `partitionkey` attribute; on the command line, use `--attribute partitionkey=KEY`."),
    code(422, "node_unreachable", "The node to be added does not respond at its address.")
        .fix("Start the node first, and check for a wrong address, a firewall or a missing certificate."),
    code(422, "out_of_range", "A value is too small or too large.")
        .fix("`pointer` names the field, and `detail` the range."),
    code(422, "plugin_refused_config", "The plugin rejected its configuration, or failed while reading it.")
        .fix("`errors` has the plugin's messages."),
    code(422, "refused_by_admission", "The topic's admission plugin rejected the event.")
        .fix("`errors` has the plugin's code and the position in the event: fix the event."),
    code(422, "refused_by_plugin", "An entry of `errors`: one problem that the plugin found in its configuration.")
        .fix("Change the configuration at `pointer`."),
    code(422, "rejected_by_plugin", "A plugin failed on the event, and `on_failure` is `reject`.")
        .fix("Nothing was stored. `detail` has the plugin's reason; fix the event, or set `on_failure` to `park`."),
    code(422, "schema_violation", "The data of an event, or a configuration, does not match its JSON Schema.")
        .fix("`errors` lists each violation. `millrace topic show TOPIC --output json` shows a topic's schema, and `millrace plugin show NAME@VERSION --output json` a plugin's configuration schema."),
    code(422, "too_many_deliveries", "An event would be delivered more often than allowed.")
        .fix("Remove subscriptions that route the same events to the same topic by several paths."),
    code(422, "too_many_hops", "The subscription would make a chain of topics longer than allowed.")
        .fix("Subscribe the queue to a topic nearer to the start of the chain."),
    code(422, "topic_cycle", "The subscription, push or dead-letter queue would create a cycle of topics.")
        .fix("Check the subscriptions and pushes between the topics: an event must not return to a topic."),
    code(422, "unknown_group", "The data group does not exist.")
        .fix("`millrace cluster status` shows the groups."),
    code(422, "unknown_metric", "The series does not exist.")
        .fix("`GET /v1/series` lists the series; the broker's page `/docs/monitoring` explains them."),
    code(422, "wrong_world", "The plugin's world cannot be used here.")
        .fix("`millrace plugin show NAME@VERSION` shows a plugin's world."),
    code(424, "not_attempted", "An earlier event of a batch with `ordered=true` was refused, so this one was not stored.")
        .fix("Deal with the first refused event, then send this one again with a new `Idempotency-Key`."),
    code(429, "account_full", "The account's queues and topics have reached its `stored_bytes` limit.")
        .fix("Consume or purge messages, reduce topic retention, or ask an operator to raise the limit: `millrace account update NUMBER --stored-bytes N`."),
    code(429, "overloaded", "The broker is overloaded.")
        .fix("Retry after `Retry-After`. If the error persists, add nodes or groups, or send larger batches."),
    code(429, "parked_full", "The parked list of a subscription is full.")
        .fix("Retry the parked events with `millrace retry TOPIC/SUBSCRIPTION`, or drop them with `millrace parked discard TOPIC/SUBSCRIPTION --all`."),
    code(429, "plugin_overloaded", "The plugin of a subscription uses more instructions than `fuel_per_second` allows.")
        .fix("Publish more slowly, raise `fuel_per_second` of the subscription, or make the plugin cheaper."),
    code(429, "queue_full", "The queue has reached its `max_entries` or `max_bytes` limit.")
        .fix("Receive from the queue, raise its `max_entries` or `max_bytes`, set \
              `overflow: dead_letter`, or empty it with `millrace queue purge NAME`."),
    code(429, "quota_exceeded", "The user or account has reached its limit on connections or concurrent requests.")
        .fix("Close unused connections and streams, or raise the limit: `millrace user update NAME --connections N`, or the same for an `account`."),
    code(429, "rate_limited", "The rate limit of the topic, queue, user or account was exceeded.")
        .fix("Send more slowly, or raise the limit: `max_published_per_second` of a topic, `max_sent_per_second` of a queue, or the `limits` of a user or account."),
    code(429, "too_many_streams", "The node has reached its limit on open streams.")
        .fix("Close unused streams, or connect to another node."),
    code(429, "too_many_wrong_tokens", "Too many invalid tokens came from the client's address within a minute.")
        .fix("Check for a program with an old token at this address. Valid tokens are still accepted."),
    code(431, "headers_too_large", "The request has more or longer headers than allowed.")
        .fix("Send fewer or shorter headers, and put long values in the data."),
    code(500, "internal", "The request hit a bug in the broker.")
        .fix("Report the bug, with the `x-request-id` of the response and the node's log."),
    code(503, "admission_failed", "The topic's admission plugin failed, so the event could not be checked.")
        .fix("Nothing was stored. `detail` has the reason, and `millrace plugin logs NAME@VERSION` shows the plugin's log. Set another version on the topic, and publish the event again."),
    code(503, "deferred_by_plugin", "A plugin reported a temporary failure.")
        .fix("Nothing was stored: publish the event again later."),
    code(503, "no_quorum", "No majority of a group's replicas can be reached.")
        .fix("Check `millrace cluster status`: more than half of the nodes that hold a group must be running and able to reach each other. If a majority is lost for good, the manual's page Disaster recovery saves the data with `millrace backup --data`."),
    code(503, "not_ready", "The node is starting, stopping, or behind the others.")
        .fix("Retry shortly; `GET /readyz` gives the reasons."),
    code(503, "plugin_unavailable", "A plugin, or one of its lookups, cannot be loaded now.")
        .fix("Retry shortly: the node may still be compiling the plugin. If compilation fails, the node logs the reason."),
    code(503, "provider_unavailable", "The keys of the identity provider that signed the token cannot be fetched.")
        .fix("Check that the nodes can reach the provider's `jwks_url`."),
    code(503, "queue_moving", "The queue is being moved to another group.")
        .fix("Retry immediately: a move makes the queue unavailable for a few milliseconds."),
    code(503, "secrets_missing", "The node has no shared secret, which access keys, sessions and secret lookups require.")
        .fix("Give all nodes the same file with `serve --shared-secrets`."),
    code(503, "storage_fault", "The disk failed, or no replica has a good copy of damaged data.")
        .fix("Check the node's log and disk. `millrace check DIR` audits the data of a stopped node."),
    code(503, "topic_moving", "The topic is being moved to another group.")
        .fix("Retry. Publishes pause briefly; retained events, parked events and plugin state are unavailable while they are copied."),
    code(504, "outcome_unknown", "It is unknown whether the request took effect.")
        .fix("Retry with the same `Idempotency-Key`, so that the request is applied only once."),
    code(507, "storage_full", "The disk is too full to accept events.")
        .fix("Free disk space on the node. Receives and acks continue to work."),
];

/// The codes with which the broker and its SDKs report an undelivered event or a failed state
/// migration. Plugins may define further codes.
#[rustfmt::skip]
pub const REASONS: &[Code] = &[
    code(0, "bad_key", "The plugin used a state key that is empty or longer than 256 bytes.")
        .fix("Use a shorter value from the event, or a digest of it, as the key."),
    code(0, "change_too_large", "The plugin changed too much state for one event: the limits are 1,000 keys and 1 MiB.")
        .fix("Store less per event. A value is limited to 64 KiB."),
    code(0, "destination_denied", "The destination's policy does not allow the topic to send, or another account deleted the queue.")
        .fix("The queue's owner can allow `queue:send` for `topic/ACCOUNT:TOPIC` in its policy. Then redrive the event."),
    code(0, "migration_timeout", "The new version has not migrated the state of the subscription within an hour.")
        .fix("The previous version stays active. `millrace plugin logs NAME@VERSION` shows the new version's log: make it faster, and deploy it again."),
    code(0, "plugin_contract", "The plugin's output violates its contract.")
        .fix("`detail` describes the output. Fix the plugin, and redrive the event. For example, the data must be UTF-8 JSON if `datacontenttype` says so."),
    code(0, "plugin_denied", "The plugin tried to access the network, a file, or a lookup that it may not use.")
        .fix("Plugins cannot do I/O: pass the data in the event, the configuration or a lookup. A stage can use only the lookups that it pins, and a secret one only through `hmac`."),
    code(0, "plugin_exit", "The plugin exited.")
        .fix("Make the plugin return an error for the event instead of exiting."),
    code(0, "plugin_out_of_memory", "The plugin tried to use more than 64 MiB of memory.")
        .fix("Keep less in memory, or send smaller events."),
    code(0, "plugin_output_too_large", "The plugin returned more than 8 MiB, or an event that is too large.")
        .fix("Make the plugin return fewer or smaller events."),
    code(0, "plugin_refuses_configuration", "The plugin no longer accepts its configuration.")
        .fix("Change the configuration of the subscription, and redrive the event."),
    code(0, "plugin_timeout", "The plugin exceeded its limit on time or instructions. \
            The detail gives the limit, the phase and the functions that were running.")
        .fix("`millrace plugin try` shows what each event and the setup cost. \
            Make the plugin faster, and redrive the event."),
    code(0, "plugin_trap", "The plugin crashed.")
        .fix("`millrace plugin logs NAME@VERSION` shows the plugin's log. Fix the plugin, and redrive the event."),
    code(0, "queue_gone", "The queue of an SNS-style subscription does not exist.")
        .fix("The event went to the subscription's dead-letter queue, or was dropped. Create a queue with that name to receive future events."),
    code(0, "state_full", "The subscription's plugin state has reached its limit of a million keys or 1 GiB.")
        .fix("Make the plugin delete keys or set an expiry on them. `millrace plugin state list TOPIC/SUBSCRIPTION` shows them."),
    code(0, "unknown_destination", "The plugin named a destination that the subscription does not have.")
        .fix("Add the destination to the subscription, or fix the plugin, and redrive the event."),
];

/// Returns the index and the entry of a code in [`CODES`].
pub(crate) fn find(name: &str) -> Option<(usize, &'static Code)> {
    let mut codes = CODES.iter().enumerate();
    codes.find(|(_, code)| code.name == name)
}

/// Returns the status of a code. An unknown code panics in debug builds, and otherwise gives 500.
pub(crate) fn status(name: &str) -> StatusCode {
    let entry = find(name);
    debug_assert!(entry.is_some(), "problem/codes.rs does not name {name}");
    let status = entry.and_then(|(_, code)| StatusCode::from_u16(code.status).ok());
    status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// Whether a retry may succeed after this status, in which case the response has `Retry-After`.
pub(crate) fn is_retryable(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE
    )
}

/// Returns the names of all codes in alphabetical order.
pub(crate) fn names() -> Vec<&'static str> {
    let mut names: Vec<_> = CODES.iter().map(|code| code.name).collect();
    names.sort_unstable();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_in_order_and_names_nothing_twice() {
        let keys = CODES.iter().map(|code| (code.status, code.name));
        let keys: Vec<_> = keys.collect();
        assert!(keys.is_sorted(), "by status, then by name");
        let names = names();
        assert!(
            names.windows(2).all(|pair| pair[0] != pair[1]),
            "each has one status"
        );
    }

    #[test]
    fn every_error_code_describes_its_cause_in_a_sentence() {
        for code in CODES {
            let about = code.about;
            assert!(about.ends_with('.') && !about.contains('|'), "{about}");
            assert!(
                StatusCode::from_u16(code.status).is_ok_and(|it| it.canonical_reason().is_some())
            );
        }
    }

    #[test]
    fn every_error_code_has_a_remedy() {
        let all = CODES.iter().chain(REASONS);
        let silent = all.filter(|code| !code.fix.ends_with('.'));
        let silent: Vec<_> = silent.map(|code| code.name).collect();
        assert!(silent.is_empty(), "add `.fix(\"…\")` to {silent:?}");
    }
}
