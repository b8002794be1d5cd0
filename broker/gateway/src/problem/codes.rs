//! Every code of a problem, with its status, its meaning, and what to do. `GET /openapi.json`,
//! `millrace error CODE` and `broker/docs/reference/errors.md` show this table, so a code that is
//! not in it cannot be answered: tests stop at one ([`status`]).

use http::StatusCode;

/// A code that a client may read from `code`.
#[derive(Debug)]
pub struct Code {
    /// The HTTP status; 0 for what answers no request: the reasons of parked events, and what
    /// commands find out by themselves.
    pub status: u16,
    /// The code in snake_case; it never changes its meaning.
    pub name: &'static str,
    /// What is wrong, in one sentence.
    pub about: &'static str,
    /// What to do, in one sentence or two; code stands between backticks.
    pub fix: &'static str,
}

/// Shorthand for the table.
const fn code(status: u16, name: &'static str, about: &'static str) -> Code {
    Code::new(status, name, about)
}

impl Code {
    /// A code that needs a [`Code::fix`], too.
    #[must_use]
    pub const fn new(status: u16, name: &'static str, about: &'static str) -> Self {
        Self {
            status,
            name,
            about,
            fix: "",
        }
    }

    /// The same code with what to do.
    #[must_use]
    pub const fn fix(mut self, fix: &'static str) -> Self {
        self.fix = fix;
        self
    }
}

/// All codes, by status. Each has one.
#[rustfmt::skip]
pub const CODES: &[Code] = &[
    code(400, "attribute_too_large", "A CloudEvents attribute is longer than allowed.")
        .fix("Keep the value below 16 KiB; what is longer belongs into the data."),
    code(400, "conflicting_data", "An event has both `data` and `data_base64`.")
        .fix("Send `data` for JSON and text, or `data_base64` for bytes."),
    code(400, "duplicate_attribute", "A CloudEvents attribute is given twice.")
        .fix("Send each `ce-` header once."),
    code(400, "duplicate_field", "A field of the body is given twice.")
        .fix("Remove one of the two: it is not clear which one counts."),
    code(400, "empty_batch", "A batch holds no event.")
        .fix("Send at least one event, or no request."),
    code(400, "incomplete_body", "The body ended before its announced length.")
        .fix("Look for a proxy or a timeout that breaks off requests, and send the request again."),
    code(400, "invalid_account", "The account is not a number of 12 digits, or cannot be meant here.")
        .fix("Give the number as `millrace account list` shows it, once: in the header `Millrace-Account` or in front of a name."),
    code(400, "invalid_attribute", "A CloudEvents attribute has a value or a name that is not allowed.")
        .fix("Names have small letters and digits alone. `ce-` headers are percent-encoded; `serve --ce-headers literal` takes them as they are."),
    code(400, "invalid_data", "The data of an event cannot be read.")
        .fix("Send data that fits its `datacontenttype`; JSON has at most 120 levels."),
    code(400, "invalid_event", "An event is not a JSON object.")
        .fix("Send an object with `id`, `source`, `type` and `specversion`, or plain data without `ce-` headers."),
    code(400, "invalid_header", "A request header has a value that is not allowed.")
        .fix("`pointer` names the header, and `detail` says what it may be."),
    code(400, "invalid_host", "The request does not have exactly one valid `Host` header.")
        .fix("Send one `Host` header, with the name and the port of the broker."),
    code(400, "invalid_name", "A name in the path is not allowed.")
        .fix("Names have letters, digits, `.`, `_` and `-`, at most 256, and do not begin with a dot."),
    code(400, "invalid_node", "The node in the path is not a whole number from 1.")
        .fix("`millrace cluster status` shows the numbers of the nodes."),
    code(400, "invalid_object", "An object is not `queue:NAME`, `topic:NAME`, `queues` or `topics`.")
        .fix("Put the kind before the name, as in `queue:orders`."),
    code(400, "invalid_parameter", "A query parameter has a value that is not allowed.")
        .fix("`pointer` names the parameter, and `detail` says what it may be."),
    code(400, "invalid_range", "The wanted time ends before it begins, or has too many points.")
        .fix("Let `from` be before `to`, and ask for a longer `step`."),
    code(400, "invalid_sequence", "The number of the event in the path is not a whole number.")
        .fix("`millrace topic events TOPIC` and `millrace queue peek QUEUE` show the numbers."),
    code(400, "invalid_value", "A field of the body has a value of the wrong type or form.")
        .fix("`pointer` names the field, and `detail` says what it may be."),
    code(400, "invalid_version", "The plugin version in the path is not allowed.")
        .fix("A version has 1 to 64 letters, digits, `.`, `_`, `+` and `-`, as in `1.0.0`."),
    code(400, "malformed_encoding", "The body is not encoded as its `Content-Encoding` says.")
        .fix("Encode the body with gzip or zstd, or remove `Content-Encoding`."),
    code(400, "malformed_json", "The body is not JSON.")
        .fix("`detail` says where the body stops being JSON. In a shell, put JSON into single quotes."),
    code(400, "malformed_request", "The request is not HTTP/1.1.")
        .fix("Use the address of the broker's clients with `http://` or `https://`, as the broker speaks."),
    code(400, "missing_attribute", "A required CloudEvents attribute is missing.")
        .fix("Give the event `id`, `source`, `type` and `specversion`, or send no `ce-` header at all."),
    code(400, "missing_field", "A required field of the body is missing.")
        .fix("`pointer` names the field that is missing."),
    code(400, "receipt_invalid", "A receipt is not one that this queue gave.")
        .fix("Send the `receipt` of a received message as it is, to the queue that the message came from."),
    code(400, "too_many_attributes", "An event has more extension attributes than allowed.")
        .fix("Put what no filter needs into the data."),
    code(400, "too_many_objects", "The request names no object, or more than allowed.")
        .fix("Name up to 20 objects for their past, and up to 200 for the present."),
    code(400, "unknown_field", "The body has a field that does not exist, or not in this version.")
        .fix("Look for a spelling mistake, or for a field of a newer broker: `GET /openapi.json` has those of this one."),
    code(400, "unknown_parameter", "The query has a parameter that the route does not have.")
        .fix("Look for a spelling mistake: `GET /openapi.json` has the parameters of each request."),
    code(400, "unsupported_specversion", "The CloudEvents version is not 1.0.")
        .fix("Send `specversion` 1.0."),
    code(400, "unsupported_value", "A field of the body has a value that is not one of its choices.")
        .fix("`detail` lists the choices."),
    code(401, "invalid_credentials", "The token, or the access key that signed the request, is not one of the broker.")
        .fix("Look for a key that was deleted or mistyped. `millrace key create USER` makes another one."),
    code(401, "request_expired", "The request was signed too long ago, or the clock of the client is wrong.")
        .fix("Set the clocks of client and broker: they may differ by a few minutes."),
    code(401, "unauthenticated", "The broker wants a token, and the request has none.")
        .fix("Send `Authorization: Bearer TOKEN`. For commands, run `millrace login`, or set `MILLRACE_TOKEN` or `--token-file`."),
    code(403, "forbidden", "The policies of the user, or the restriction of the key, do not allow the request.")
        .fix("`detail` names the missing right; an administrator can add it to a policy of yours."),
    code(403, "foreign_page", "A web page of another site asks, or a client calls a broker that serves its own machine alone by another name than `localhost`.")
        .fix("`serve --cors-origins` allows the address of the page, or the name. Behind a proxy, `serve --public-url` names the broker's own address."),
    code(403, "untrusted_plugin", "The broker takes only plugins that are signed with a key which it trusts.")
        .fix("Sign the component: `millrace plugin push NAME@VERSION FILE --sign KEY`."),
    code(404, "account_not_found", "The account does not exist.")
        .fix("`millrace account list` shows the accounts; `millrace account create NUMBER` makes one."),
    code(404, "alarm_not_found", "The alarm does not exist.")
        .fix("`millrace alarm list` shows the alarms; `millrace alarm create NAME` makes one."),
    code(404, "backtest_not_found", "The subscription had no such backtest, or the node that ran it does not remember it any more.")
        .fix("Begin another one: `millrace plugin backtest NAME@VERSION --on TOPIC/SUBSCRIPTION`."),
    code(404, "collaborator_not_found", "The account has no such collaborator.")
        .fix("`millrace collaborator list` shows those that it has."),
    code(404, "cursor_not_found", "The subscription runs while events are published, and has no place in the past.")
        .fix("Create one with `--run from-events`, or redrive what is parked."),
    code(404, "deployment_not_found", "The subscription had no other plugin, or it is not remembered any more.")
        .fix("`millrace plugin history TOPIC/SUBSCRIPTION` lists the plugins that the subscription had."),
    code(404, "event_not_kept", "The topic does not keep the event with this number, or not any more.")
        .fix("`millrace topic events TOPIC` lists the events that the topic keeps; `retention_seconds` and `retention_bytes` of the topic say how many."),
    code(404, "key_not_found", "The user has no such key.")
        .fix("`millrace key list USER` shows the keys of the user."),
    code(404, "message_not_found", "The queue has no such message.")
        .fix("The message was acknowledged, expired, purged or moved; `millrace explain TOPIC ID` tells more if it came through a topic."),
    code(404, "node_not_found", "The node is not a member of the cluster.")
        .fix("`millrace cluster status` shows the nodes."),
    code(404, "not_found", "No route has this path.")
        .fix("Look for a spelling mistake: `GET /openapi.json` has every path."),
    code(404, "notifier_not_found", "The notifier does not exist.")
        .fix("`millrace notifier list` shows the notifiers; `millrace notifier create NAME` makes one."),
    code(404, "parked_event_not_found", "The parked list has no event with this number.")
        .fix("`millrace parked list TOPIC/SUBSCRIPTION` lists the parked events with their numbers."),
    code(404, "plugin_not_found", "The plugin, or this version of it, does not exist.")
        .fix("`millrace plugin list` shows the plugins; `millrace plugin push NAME@VERSION FILE` stores one."),
    code(404, "policy_not_found", "The policy does not exist.")
        .fix("`millrace policy list` shows the policies; `millrace policy create NAME` makes one. A queue or topic gets its own by `millrace queue policy set NAME` or `millrace topic policy set NAME`."),
    code(404, "queue_not_found", "The queue does not exist.")
        .fix("`millrace queue list` shows the queues; `millrace queue create NAME` makes one. Events of a topic are received from the queues in `millrace subscription list TOPIC`."),
    code(404, "redo_not_found", "The subscription had no redo.")
        .fix("`millrace plugin redo NAME@VERSION --on TOPIC/SUBSCRIPTION --from N` begins one."),
    code(404, "redrive_not_found", "The queue had no such redrive, or it is not remembered any more.")
        .fix("A queue remembers its last ten redrives: `GET /v1/queues/{queue}/redrives` lists them."),
    code(404, "schedule_not_found", "The schedule does not exist.")
        .fix("`millrace schedule list` shows the schedules; `millrace schedule create NAME` makes one."),
    code(404, "silence_not_found", "The silence does not exist, or it ended more than a day ago.")
        .fix("`millrace silence list` shows the silences; `millrace silence create NAME` makes one."),
    code(404, "subscription_not_found", "The subscription does not exist.")
        .fix("`millrace subscription list TOPIC` shows the subscriptions of a topic."),
    code(404, "team_not_found", "The team does not exist.")
        .fix("`millrace team list` shows the teams; `millrace team create NAME` makes one."),
    code(404, "topic_not_found", "The topic does not exist.")
        .fix("`millrace topic list` shows the topics, and `millrace topic create NAME` makes one. Events for a queue go with `millrace send QUEUE`."),
    code(404, "transaction_not_found", "The queue has no such transaction.")
        .fix("The transaction was dropped, or it is too old. Look into your own database whether it must be repeated."),
    code(404, "user_not_found", "The user does not exist.")
        .fix("`millrace user list` shows the users; `millrace user create NAME` makes one."),
    code(405, "method_not_allowed", "The path has other methods; `Allow` names them.")
        .fix("Use one of the methods that `Allow` names."),
    code(408, "request_timeout", "The body did not arrive in time.")
        .fix("Send smaller requests, or look for a slow network."),
    code(409, "already_exists", "The thing exists with another value that cannot change.")
        .fix("Choose another name or version, or delete the existing thing first."),
    code(409, "cluster_conflict", "The members of the cluster do not allow the change now.")
        .fix("`detail` says what stands against the change; `millrace cluster status` shows the members."),
    code(409, "consent_needed", "The plugin version may do more than the present one, and `accept` does not name all of that.")
        .fix("Look at what the version may do, and repeat the command with `--accept` for each permission."),
    code(409, "dead_letter_cycle", "Dead letters of the queue would come back to it.")
        .fix("Let the dead letters go to a queue that has no dead-letter queue."),
    code(409, "dead_letter_not_allowed", "The dead-letter queue does not take dead letters of this queue.")
        .fix("Add the queue to `dead_letter_sources` of the dead-letter queue."),
    code(409, "default_account_only", "Only the default account has alarms on nodes and groups: the broker itself is a thing of that account.")
        .fix("Ask whoever runs the broker; they make such an alarm without `--account`."),
    code(409, "deployment_ended", "The deployment does not run any more.")
        .fix("`millrace plugin history TOPIC/SUBSCRIPTION` shows what became of it."),
    code(409, "deployment_open", "Another version is the canary of the subscription, or migrates its state.")
        .fix("End the canary first: `millrace plugin promote TOPIC/SUBSCRIPTION` or `millrace plugin rollback TOPIC/SUBSCRIPTION`. A migration ends by itself."),
    code(409, "events_not_stored", "A subscription runs from events, and the topic would not keep them.")
        .fix("`detail` says why. The topic needs `retention_bytes`, and events that come from another topic are not kept."),
    code(409, "groups_differ", "A topic of a transaction is in another data group than its queue, or would be after a move.")
        .fix("`millrace cluster move QUEUE GROUP` brings the queue to the group of the topic. Topics in different groups need a transaction each. Before a move, end the open transactions that name topics."),
    code(409, "in_use", "Another thing uses what is to be deleted or changed.")
        .fix("`detail` names what uses the thing: change or delete that first."),
    code(409, "kinds_differ", "Two queues are of different kinds.")
        .fix("Create the dead-letter queue with the `kind` of its source."),
    code(409, "limit_reached", "The broker holds as many things of this kind as allowed.")
        .fix("Delete what nobody needs."),
    code(409, "message_leased", "A consumer has the message.")
        .fix("Wait until the lease ends, or acknowledge the message with its receipt."),
    code(409, "move_in_progress", "A queue moves to another group, and the change must wait for that.")
        .fix("Wait until the queue has moved: `millrace queue show NAME` has `moving` until then."),
    code(409, "no_transactions", "The queue keeps no transactions.")
        .fix("Switch them on: `transactions` of the queue."),
    code(409, "other_account", "Something of another account is named where only things of the same one can be.")
        .fix("Name something of the same account. A subscription alone can lead to a queue of another one."),
    code(409, "queue_not_empty", "The queue has messages, and is to be deleted only without.")
        .fix("`millrace queue peek NAME` shows the messages; without `--if-empty` they are deleted with the queue."),
    code(409, "redo_running", "A redo of the subscription is running.")
        .fix("Wait for the end of the redo, or cancel it: `millrace plugin redo --on TOPIC/SUBSCRIPTION --cancel`."),
    code(409, "redrive_running", "A redrive of the queue is running.")
        .fix("Wait for the end of the redrive, or cancel it."),
    code(409, "rewind_off", "The queue keeps no acked messages.")
        .fix("Set `rewind_seconds` of the queue. From then on, acked messages can come back."),
    code(409, "single_group", "The cluster has one data group, so no queue can move.")
        .fix("Nothing is to be done. A cluster gets its data groups when it forms (`serve --groups`)."),
    code(409, "transaction_closed", "The transaction has ended in the other way.")
        .fix("`detail` says whether the transaction was committed or rolled back. That cannot be changed."),
    code(409, "upgrade_first", "The request needs a newer format than the cluster has.")
        .fix("Upgrade all nodes, and start them without `--format-version-max`; `millrace cluster status` shows the format."),
    code(410, "receipt_expired", "The lease of a receipt has ended.")
        .fix("The message is ready again or has another consumer. Work faster, extend the lease, or raise `visibility_seconds` of the queue."),
    code(412, "precondition_failed", "`If-Match` or `If-None-Match` does not hold.")
        .fix("Somebody else changed the thing: get it again, and repeat your change."),
    code(413, "batch_too_large", "A request has more events, receipts or bytes than allowed.")
        .fix("Send fewer events or receipts in one request."),
    code(413, "body_too_large", "The body is larger than allowed.")
        .fix("Send less in one request; a request has at most 4 MiB."),
    code(413, "component_too_large", "The WebAssembly component is larger than allowed.")
        .fix("Build the plugin without debug information; a component has at most 64 MiB."),
    code(413, "message_too_large", "An event is larger than allowed.")
        .fix("Send less data, or store the data elsewhere and send a reference. `max_message_bytes` of the topic or queue may be lower than the 1 MiB of the broker."),
    code(413, "plans_too_large", "An event would become more deliveries and changed events than a request may hold, or the filters of the request have used up its budget.")
        .fix("Publish fewer events in one request, and without `explain`."),
    code(414, "uri_too_long", "Path and query are longer than allowed.")
        .fix("Put long values into the body."),
    code(415, "unsupported_encoding", "The body has a `Content-Encoding` that the broker does not read.")
        .fix("Use gzip or zstd, or no encoding."),
    code(415, "unsupported_media_type", "The body has a `Content-Type` that the route does not read.")
        .fix("Send `Content-Type: application/json`, or what `detail` names."),
    code(422, "cannot_redrive", "The entries cannot be moved to that queue.")
        .fix("Name a queue with `to` that takes the messages: of the same `kind`, and not the dead-letter queue itself."),
    code(422, "conflicting_settings", "Two settings of a configuration exclude each other.")
        .fix("`detail` names the two settings: choose one."),
    code(422, "filters_too_expensive", "The filters of the subscriptions need more steps for an event than allowed.")
        .fix("Publish fewer values where the filters look, or give the subscriptions fewer conditions: exact values and prefixes cost least."),
    code(422, "idempotency_key_reused", "The `Idempotency-Key` was used with another request.")
        .fix("Take a new key for each request, and the same key for its retries alone."),
    code(422, "impure_plugin", "The plugin gives an event another answer when the event is alone.")
        .fix("Let the plugin decide by the event and its configuration alone, and keep nothing between calls."),
    code(422, "invalid_address", "The address of a node is not `HOST:PORT`.")
        .fix("Name the peer address of the node, as in `four:7441`."),
    code(422, "invalid_component", "The uploaded bytes are not a plugin that the broker can run.")
        .fix("`errors` names what is wrong. `millrace plugin build` compiles the crate of a plugin to a valid component."),
    code(422, "invalid_filter", "A filter of a subscription breaks the grammar of filters.")
        .fix("`pointer` names the place in the filter, and `detail` what can stand there."),
    code(422, "invalid_schedule", "A schedule has a `cron` or a `time_zone` that cannot be read, or is never due.")
        .fix("Write `cron` as in `0 9 * * MON-FRI`, and `time_zone` as in `Europe/Berlin`."),
    code(422, "invalid_schema", "A JSON Schema cannot be compiled.")
        .fix("`detail` says where the JSON Schema is wrong."),
    code(422, "invalid_url", "A URL is not one that the broker can post to.")
        .fix("Use a public `http` or `https` address. For private networks, start the broker with `--push-allow`."),
    code(422, "missing_partition_key", "An event has no `partitionkey`, and its topic or queue needs one.")
        .fix("Give the event a key: the attribute `partitionkey`, with commands `--attribute partitionkey=KEY`."),
    code(422, "node_unreachable", "The node to be added does not answer at its address.")
        .fix("Start the node first, and look for a wrong address, a firewall or a missing certificate."),
    code(422, "out_of_range", "A value is too small or too large.")
        .fix("`pointer` names the field, and `detail` the range."),
    code(422, "plugin_refused_config", "The plugin refuses its configuration, or failed on it.")
        .fix("`errors` has what the plugin says about its configuration."),
    code(422, "refused_by_admission", "The topic refuses the event: its admission plugin says why.")
        .fix("`errors` has the code of the plugin, and the place in the event: mend the event."),
    code(422, "refused_by_plugin", "One thing that the plugin has against its configuration, in `errors`.")
        .fix("Change the configuration at `pointer`."),
    code(422, "rejected_by_plugin", "A plugin failed on the event, and `on_failure` is `reject`.")
        .fix("Nothing was stored. `detail` has the reason of the plugin; mend the event, or set `on_failure` to `park`."),
    code(422, "schema_violation", "The data of an event, or a configuration, breaks its JSON Schema.")
        .fix("`errors` names each place. `millrace topic show TOPIC --output json` has the schema of a topic, `millrace plugin show NAME@VERSION --output json` that of a plugin's configuration."),
    code(422, "too_many_deliveries", "An event would be delivered more often than allowed.")
        .fix("Remove subscriptions that lead the same events to the same topic over several ways."),
    code(422, "too_many_hops", "The subscription would make a chain of topics longer than allowed.")
        .fix("Subscribe the queue to a topic nearer to the start of the chain."),
    code(422, "topic_cycle", "The subscription would close a circle of topics.")
        .fix("Look at where the topics lead: an event must not come back."),
    code(422, "unknown_group", "The data group does not exist.")
        .fix("`millrace cluster status` shows the groups."),
    code(422, "unknown_metric", "There is no series of this name.")
        .fix("`GET /v1/series` lists the series; the page `/docs/monitoring` of the broker explains them."),
    code(422, "wrong_world", "The plugin has a world that cannot be used there.")
        .fix("`millrace plugin show NAME@VERSION` tells the world: topics take `admission`, and subscriptions take the others."),
    code(429, "account_full", "The queues and topics of the account hold as many bytes as `stored_bytes` allows.")
        .fix("Receive or purge what nobody needs, let topics keep less, or ask an operator to raise the limit: `millrace account update NUMBER --stored-bytes N`."),
    code(429, "overloaded", "The broker has as much work as allowed; try again after `Retry-After`.")
        .fix("Try again after `Retry-After`. If the code stays, add nodes or groups, or send larger batches."),
    code(429, "parked_full", "The parked list of a subscription is full.")
        .fix("Redrive the parked events with `millrace parked redrive TOPIC/SUBSCRIPTION`, or drop them with `millrace parked discard TOPIC/SUBSCRIPTION --all`."),
    code(429, "plugin_overloaded", "The plugin of a subscription uses more instructions than `fuel_per_second` grants.")
        .fix("Publish more slowly, raise `fuel_per_second` of the subscription, or make the plugin cheaper."),
    code(429, "queue_full", "The queue holds as much as `max_entries` or `max_bytes` allows.")
        .fix("Receive from the queue, empty it with `millrace queue purge NAME`, or raise its limit with `millrace queue update NAME --max-entries N`."),
    code(429, "quota_exceeded", "The user or the account has as many connections, or requests in flight, as its limits allow.")
        .fix("Close connections and streams that nobody uses, or have the limit raised: `millrace user update NAME --connections N`, and the same for an `account`."),
    code(429, "rate_limited", "More came in a second than the topic, the queue, the user or the account allows.")
        .fix("Send more slowly, or raise the limit: `max_published_per_second` of a topic, `max_sent_per_second` of a queue, or the `limits` of a user or account."),
    code(429, "too_many_streams", "The node keeps as many streams open as it may.")
        .fix("Close streams that nobody reads, or connect to another node."),
    code(429, "too_many_wrong_tokens", "Too many wrong tokens came from the address of the client within a minute.")
        .fix("Look for a program with an old token at this address. Good tokens are let in all the same."),
    code(431, "headers_too_large", "The request has more or longer headers than allowed.")
        .fix("Send fewer or shorter headers; what is long belongs into the data."),
    code(500, "internal", "The request met a bug of the broker.")
        .fix("Report the bug, with the `x-request-id` of the answer and the log of the node."),
    code(503, "admission_failed", "The admission plugin of the topic failed on the event, so that nobody has judged it.")
        .fix("Nothing was stored. `detail` has the reason, and `millrace plugin logs NAME@VERSION` what the plugin wrote. Give the topic another version, and publish the event again."),
    code(503, "deferred_by_plugin", "A plugin says that the event may succeed later.")
        .fix("Nothing was stored: publish the event again later."),
    code(503, "no_quorum", "No majority of the nodes can be reached.")
        .fix("Look at `millrace cluster status`: more than half of the nodes must run and reach each other."),
    code(503, "not_ready", "The node is starting, stopping, or behind the others.")
        .fix("Try again in a moment; `GET /readyz` has the reasons."),
    code(503, "plugin_unavailable", "A plugin cannot be loaded now.")
        .fix("Try again in a moment: the node may still compile the plugin. Its log says why if that fails."),
    code(503, "provider_unavailable", "The keys of the identity provider that has signed the token cannot be fetched.")
        .fix("Look whether the nodes reach the `jwks_url` of the provider."),
    code(503, "queue_moving", "The queue moves to another group at this moment.")
        .fix("Try again at once: a move takes the queue away for some milliseconds."),
    code(503, "secrets_missing", "The node has no secret that all nodes share; access keys and sessions need one.")
        .fix("Give all nodes the same file with `serve --shared-secrets`."),
    code(503, "storage_fault", "The disk failed or holds damaged data; the node stops.")
        .fix("Look into the log of the node and at its disk. `millrace check DIR` audits the data of a stopped node."),
    code(504, "outcome_unknown", "Whether the request took effect is not known.")
        .fix("Repeat the request with the same `Idempotency-Key`: then it counts once."),
    code(507, "storage_full", "The disk is too full to accept events.")
        .fix("Free space on the disk of the node. Receives and acks go on meanwhile."),
];

/// Why an event did not arrive, or a state was not migrated, in words of the broker and its SDKs.
/// All other reasons come from plugins.
#[rustfmt::skip]
pub const REASONS: &[Code] = &[
    code(0, "bad_key", "The plugin used a key for its state that is empty or has more than 256 bytes.")
        .fix("Let the plugin take a shorter text of the event, or a digest of it, for the key."),
    code(0, "change_too_large", "The plugin changed too much of its state for one event: 1,000 keys and 1 MiB are the most.")
        .fix("Keep less for an event. A value has 64 KiB at most."),
    code(0, "destination_denied", "The policy of the destination does not let the topic in, or another account has deleted the queue.")
        .fix("Whoever owns the queue can allow `queue:send` to `topic/ACCOUNT:TOPIC` in its policy. Redrive the event then."),
    code(0, "migration_timeout", "The new version has not migrated the state of the subscription within an hour.")
        .fix("The version before goes on. `millrace plugin logs NAME@VERSION` has what the new one wrote: make it faster, and deploy it again."),
    code(0, "plugin_contract", "The answer of the plugin does not fit its contract.")
        .fix("`detail` says what the plugin answered. Mend the plugin, and redrive the event. For example, the data must be JSON in UTF-8 if `datacontenttype` says so."),
    code(0, "plugin_denied", "The plugin tried to reach the network or a file.")
        .fix("Plugins compute, and nothing else: give the plugin what it needs in the event or in its configuration."),
    code(0, "plugin_exit", "The plugin ended itself.")
        .fix("Let the plugin return an error for the event in place of ending."),
    code(0, "plugin_out_of_memory", "The plugin wanted more than 64 MiB of memory.")
        .fix("Keep less in memory, or send smaller events."),
    code(0, "plugin_output_too_large", "The plugin answered with more than 8 MiB, or with an event that is too large.")
        .fix("Let the plugin make fewer or smaller events."),
    code(0, "plugin_refuses_configuration", "The plugin does not take its configuration any more.")
        .fix("Change the configuration of the subscription, and redrive the event."),
    code(0, "plugin_timeout", "The plugin took longer than 100 ms, or more than a billion instructions.")
        .fix("`millrace plugin try` shows the instructions for each event. Make the plugin faster, and redrive the event."),
    code(0, "plugin_trap", "The plugin crashed.")
        .fix("`millrace plugin logs NAME@VERSION` has what the plugin wrote. Mend the plugin, and redrive the event."),
    code(0, "queue_gone", "The subscription was made as SNS does it, and its queue is not there.")
        .fix("The event went to the dead-letter queue of the subscription, or was dropped. Make a queue of the name: it gets the events that come then."),
    code(0, "state_full", "The plugin remembers as much for the subscription as it may: a million keys, or 1 GiB.")
        .fix("Let the plugin delete keys, or keep them for a time. `millrace plugin state list TOPIC/SUBSCRIPTION` shows them."),
    code(0, "unknown_destination", "The plugin named a destination that the subscription does not have.")
        .fix("Add the destination to the subscription, or mend the plugin, and redrive the event."),
];

/// The code of this name, with its place in [`CODES`].
pub(crate) fn find(name: &str) -> Option<(usize, &'static Code)> {
    let mut codes = CODES.iter().enumerate();
    codes.find(|(_, code)| code.name == name)
}

/// The status of a code. One that is not in the table stops a test; a client gets 500.
pub(crate) fn status(name: &str) -> StatusCode {
    let found = find(name);
    debug_assert!(found.is_some(), "problem/codes.rs does not name {name}");
    let status = found.and_then(|(_, code)| StatusCode::from_u16(code.status).ok());
    status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// Whether a request that got this status may succeed when it is repeated: the answer says when.
pub(crate) fn may_succeed_later(status: StatusCode) -> bool {
    matches!(
        status,
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE
    )
}

/// The names of all codes, in the order of the alphabet.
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
    fn every_code_says_what_is_wrong_in_a_sentence() {
        for code in CODES {
            let about = code.about;
            assert!(about.ends_with('.') && !about.contains('|'), "{about}");
            assert!(
                StatusCode::from_u16(code.status).is_ok_and(|it| it.canonical_reason().is_some())
            );
        }
    }

    #[test]
    fn every_code_says_what_to_do() {
        let all = CODES.iter().chain(REASONS);
        let silent = all.filter(|code| !code.fix.ends_with('.'));
        let silent: Vec<_> = silent.map(|code| code.name).collect();
        assert!(silent.is_empty(), "add `.fix(\"…\")` to {silent:?}");
    }
}
