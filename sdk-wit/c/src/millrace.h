/* The C SDK for Millrace plugins.
 *
 * A plugin defines `mr_plugin`, `mr_configure`, and the handler of its kind: `mr_matches`,
 * `mr_route`, `mr_transform`, `mr_handle` or `mr_admit`. The SDK owns all memory that it passes or
 * returns to the plugin, so never free it. Unless stated otherwise, that memory is valid until the
 * handler returns. */
#ifndef MILLRACE_H
#define MILLRACE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "cJSON.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ---- Description ---- */

/* The plugin's metadata, which is shown to users. */
typedef struct mr_description {
    const char *name;          /* letters, digits, `.`, `_` and `-`; starts with a letter */
    const char *version;
    const char *summary;       /* one sentence about the plugin's purpose */
    const char *config_schema; /* JSON Schema 2020-12 of the configuration; NULL for any */
} mr_description;

extern const mr_description mr_plugin;

/* ---- Configuration ---- */

typedef struct mr_setup mr_setup;

/* Defined by the plugin, and called once before the first event. `config` satisfies the schema and
 * is never freed, so the plugin may keep pointers into it. */
void mr_configure(const cJSON *config, mr_setup *setup);

/* Requests an attribute of each event, such as `type`, `subject` or an extension. Request only what
 * you need, since the attributes are copied for every event. */
void mr_wish(mr_setup *setup, const char *attribute);

/* Requests the data of each event. */
void mr_wish_body(mr_setup *setup);

/* Rejects the configuration because of the value at the JSON Pointer `pointer`. An empty pointer
 * refers to the whole configuration. */
void mr_problem(mr_setup *setup, const char *pointer, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Rejects the configuration if the subscription does not declare the destination `name`. */
void mr_need_destination(mr_setup *setup, const char *pointer, const char *name);

/* Returns whether the subscription declares this destination. */
bool mr_has_destination(const char *name);

/* Formats a JSON Pointer into a static buffer, which the next call overwrites. */
const char *mr_pointer(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* ---- Events ---- */

/* The parts of an event that the plugin requested. */
typedef struct mr_event {
    const char *body; /* the NUL-terminated data; NULL if absent or not requested */
    size_t body_length;
    uint64_t accepted_at_ms; /* when the broker accepted the event, since the Unix epoch */
    const void *attributes;  /* opaque; use `mr_attribute` */
} mr_event;

/* Collects the plugin's result for one event. */
typedef struct mr_answer mr_answer;

/* Returns an attribute, or NULL if the event lacks it. Aborts if the plugin did not request the
 * attribute with `mr_wish`. */
const char *mr_attribute(const mr_event *event, const char *name);

/* Parses the data as JSON. On failure, rejects the event with `no_data` or `invalid_data` and
 * returns NULL, which cJSON's functions accept. */
cJSON *mr_json(const mr_event *event, mr_answer *answer);

/* Like `mr_json`, but also rejects the event if the data is not a JSON object. */
cJSON *mr_object(const mr_event *event, mr_answer *answer);

/* ---- Handlers and results ---- */

/* The handler of a filter. The event is dropped unless the handler calls `mr_keep`. */
void mr_matches(const mr_event *event, mr_answer *answer);
void mr_keep(mr_answer *answer);

/* The handler of a router. It calls `mr_send` for each destination. An event without destinations
 * is dropped. */
void mr_route(const mr_event *event, mr_answer *answer);
void mr_send(mr_answer *answer, const char *destination);

/* The handler of a transform. It calls `mr_add_output` for each event to deliver. An event without
 * outputs is dropped. */
void mr_transform(const mr_event *event, mr_answer *answer);

/* The handler of a stateful plugin. It works like `mr_transform`, and can also use state and
 * timers. */
void mr_handle(const mr_event *event, mr_answer *answer);

/* The handler of an admission plugin. It adds one output to change the event, or none to accept the
 * event unchanged. */
void mr_admit(const mr_event *event, mr_answer *answer);

/* An event to deliver or, in an admission plugin, to store. */
typedef struct millrace_plugin_types_output_t mr_output;

/* Adds an output, which starts as a copy of the event that goes to all destinations. The pointer is
 * valid until the next output is added. */
mr_output *mr_add_output(mr_answer *answer);

/* These functions edit an output, and copy their arguments. */
void mr_set_json(mr_output *output, const cJSON *data);
void mr_set_body(mr_output *output, const void *data, size_t length);
void mr_set_attribute(mr_output *output, const char *name, const char *value); /* NULL removes */
void mr_send_to(mr_output *output, const char *destination);
void mr_delay(mr_output *output, uint64_t milliseconds);

/* Fails the event permanently. `code` is machine-readable, and matches `[a-z][a-z0-9_]*`. Only the
 * first failure of an event is reported. */
void mr_reject(mr_answer *answer, const char *code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Fails the event temporarily. The broker immediately retries it once, alone. */
void mr_retry(mr_answer *answer, const char *code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* In an admission plugin, refuses the event because of the value at the JSON Pointer `pointer`,
 * such as `/data/total`. */
void mr_refuse(mr_answer *answer, const char *pointer, const char *code, const char *format, ...)
    __attribute__((format(printf, 4, 5)));

/* ---- State and timers ---- */

/* The state is the subscription's key-value store, with strings as values. Writes are committed
 * atomically with the event's outputs, and discarded if the event fails. If the broker refuses a
 * write, the SDK rejects the event. */

/* Returns the value of a key, or NULL if the key is missing or has expired. */
const char *mr_get(mr_answer *answer, const char *key);

/* Stores a value that expires after `ttl_ms` milliseconds, or never if `ttl_ms` is 0. */
void mr_put(mr_answer *answer, const char *key, const char *value, uint64_t ttl_ms);
void mr_delete(mr_answer *answer, const char *key);

/* Adds `number` to a value, and returns the sum. A missing key counts as 0. */
int64_t mr_add(mr_answer *answer, const char *key, int64_t number);

typedef struct mr_entry {
    const char *key, *value;
} mr_entry;

/* Points `*entries` at the next page of entries whose keys start with `prefix`, in byte order, and
 * returns their number. The page starts after the key `after`, or at the first key if `after` is
 * NULL. Only a result of 0 marks the end. */
size_t mr_scan(mr_answer *answer, const char *prefix, const char *after, const mr_entry **entries);

/* Sets a timer that is due at `at_ms`, which must be later than the current event. `data` may be
 * NULL. The timer replaces a pending one with the same key, and is committed like a write to the
 * state.
 *
 * A timer fires once, after all events accepted before its due time and before all others.
 * `mr_handle` then gets an event with the timer's data and due time. */
void mr_set_timer(mr_answer *answer, const char *key, uint64_t at_ms, const char *data);
void mr_cancel_timer(mr_answer *answer, const char *key);

/* Returns the timer's key if this event is a timer that fired, and otherwise NULL. The plugin must
 * have requested the attributes `type` and `subject`. */
const char *mr_timer(const mr_event *event);

/* An entry of the previous version's state. */
typedef struct mr_old_entry {
    const char *key, *value;
    uint64_t ttl_ms; /* the remaining lifetime; 0 if the entry never expires */
} mr_old_entry;

/* Defined by a migrating plugin, in addition to `mr_handle`. Converts one entry of the previous
 * state by writing to the new state, which starts empty. Rejecting an entry aborts the migration,
 * and the previous version continues. */
void mr_migrate(const mr_old_entry *old, mr_answer *answer);

/* Frees `memory` after the handler has returned. Returns `memory`. */
void *mr_free_later(mr_answer *answer, void *memory);

/* ---- Lookups ---- */

/* These functions use the lookups that the plugin's stage pins, from `mr_configure` on. The event
 * fails with `plugin_denied` if the stage does not pin `name`, if a secret lookup is read, or if
 * `mr_hmac` names a table or a secret that does not exist. */

/* Returns the value of the row with this key, or NULL if there is none or `key` is NULL. To put it
 * into other JSON, copy it with `cJSON_Duplicate`. A row read in `mr_configure` is never freed. */
const cJSON *mr_lookup(const char *name, const char *key);

/* Like `mr_lookup`, for the greatest key up to `key`. If all keys of the table are decimal numbers,
 * they are compared by value, and otherwise by their bytes. */
const cJSON *mr_lookup_floor(const char *name, const char *key);

typedef struct mr_digest {
    uint8_t bytes[32];
    char hex[65]; /* the same in lowercase hexadecimal, NUL-terminated */
} mr_digest;

/* Returns the HMAC-SHA-256 of `data` under the secret `key` of the secret lookup `name`. */
mr_digest mr_hmac(const char *name, const char *key, const void *data, size_t length);

/* ---- JSON ---- */

/* Unlike cJSON's own functions, these two keep the digits of each number whose value the plugin
 * does not change. The SDK uses them for all JSON. A number that cJSON would print differently,
 * such as `0.10` or a 64-bit id, has its text in `valuestring`. */

/* Parses `length` bytes, which a NUL must follow. Returns NULL if they are not JSON. The caller
 * frees the result with `cJSON_Delete`. */
cJSON *mr_parse_json(const char *text, size_t length);

/* Returns compact JSON, or NULL on failure. The caller frees it, or calls `mr_free_later`. */
char *mr_print_json(const cJSON *data);

/* ---- Log ---- */

typedef enum mr_level { MR_TRACE, MR_DEBUG, MR_INFO, MR_WARN, MR_ERROR } mr_level;

void mr_log(mr_level level, const char *format, ...) __attribute__((format(printf, 2, 3)));

#ifdef __cplusplus
}
#endif
#endif
