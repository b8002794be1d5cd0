/* Write Millrace plugins in C.
 *
 * A plugin defines `mr_plugin`, `mr_configure`, and the one function of its kind: `mr_matches`,
 * `mr_route`, `mr_transform`, `mr_handle` or `mr_admit`. All memory that these functions get is theirs to read
 * until they return, and none of it is theirs to free. */
#ifndef MILLRACE_H
#define MILLRACE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "cJSON.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ---- What the plugin is ---- */

/* What the plugin says of itself. Users see it. */
typedef struct mr_description {
    const char *name;          /* letters, digits, `.`, `_` and `-`, a letter first */
    const char *version;
    const char *summary;       /* one sentence: what the plugin is for */
    const char *config_schema; /* JSON Schema 2020-12 of the configuration; NULL for any */
} mr_description;

extern const mr_description mr_plugin;

/* ---- Its configuration ---- */

typedef struct mr_setup mr_setup;

/* Called once, before all events. The configuration fits the schema, and stays where it is: the
 * plugin may keep pointers into it. */
void mr_configure(const cJSON *config, mr_setup *setup);

/* Asks for an attribute of each event, such as `type`, `subject` or an extension. Ask for little:
 * what is not asked for is not copied. */
void mr_wish(mr_setup *setup, const char *attribute);

/* Asks for the data of each event. */
void mr_wish_body(mr_setup *setup);

/* Refuses the configuration for what stands at this JSON Pointer; "" is all of it. */
void mr_problem(mr_setup *setup, const char *pointer, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Refuses the configuration if it names a destination that the subscription does not declare. */
void mr_need_destination(mr_setup *setup, const char *pointer, const char *name);

/* Whether the subscription declares this destination. */
bool mr_has_destination(const char *name);

/* Makes a JSON Pointer, which is good until the next one is made. */
const char *mr_pointer(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* ---- Its events ---- */

/* One event, reduced to what the plugin asked for. */
typedef struct mr_event {
    const char *body; /* the data, with a NUL behind it; NULL when the event has none */
    size_t body_length;
    uint64_t accepted_at_ms; /* when the broker took the event in, since 1970 UTC */
    const void *attributes;  /* for `mr_attribute` */
} mr_event;

/* What the plugin decides. */
typedef struct mr_answer mr_answer;

/* An attribute that the plugin asked for; NULL when the event does not have it. */
const char *mr_attribute(const mr_event *event, const char *name);

/* The data, read as JSON. Other data rejects the event (`no_data`, `invalid_data`), and gives NULL,
 * which all functions of cJSON accept. */
cJSON *mr_json(const mr_event *event, mr_answer *answer);

/* The same for data that has to be an object. */
cJSON *mr_object(const mr_event *event, mr_answer *answer);

/* ---- Its answers ---- */

/* A filter: keeps the event, or does not, and then it is dropped. */
void mr_matches(const mr_event *event, mr_answer *answer);
void mr_keep(mr_answer *answer);

/* A router: sends the event to destinations. Without any, the event is dropped. */
void mr_route(const mr_event *event, mr_answer *answer);
void mr_send(mr_answer *answer, const char *destination);

/* A transform: adds what is delivered in place of the event. Without any, the event is dropped. */
void mr_transform(const mr_event *event, mr_answer *answer);

/* A stateful plugin: the same, and it remembers what the events before have said. */
void mr_handle(const mr_event *event, mr_answer *answer);

/* An admission: adds the event that the topic takes in, unless that is the event as it is. */
void mr_admit(const mr_event *event, mr_answer *answer);

/* An event that is delivered or taken in. It begins as a copy, to all destinations. */
typedef struct millrace_plugin_types_output_t mr_output;

/* Adds an output. The pointer is good until the next one is added. */
mr_output *mr_add_output(mr_answer *answer);
void mr_set_json(mr_output *output, const cJSON *data);
void mr_set_body(mr_output *output, const void *data, size_t length);
void mr_set_attribute(mr_output *output, const char *name, const char *value); /* NULL removes */
void mr_send_to(mr_output *output, const char *destination);
void mr_delay(mr_output *output, uint64_t milliseconds);

/* Fails the event, which can never succeed. `code` is for programs: small letters, digits and `_`.
 * The first failure of an event counts. */
void mr_reject(mr_answer *answer, const char *code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Fails the event, which may succeed another time: the broker tries it once more, alone. */
void mr_retry(mr_answer *answer, const char *code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* An admission: refuses the event for what stands at this JSON Pointer, such as `/data/total`. */
void mr_refuse(mr_answer *answer, const char *pointer, const char *code, const char *format, ...)
    __attribute__((format(printf, 4, 5)));

/* ---- What a stateful plugin remembers ---- */

/* Text by key, of one subscription. Changes are kept together with the outputs of the event, or not
 * at all if it fails. A change that the broker does not keep rejects the event. */

/* The value of a key; NULL when there is none. */
const char *mr_get(mr_answer *answer, const char *key);

/* Keeps a value for so many milliseconds; 0 is for good. */
void mr_put(mr_answer *answer, const char *key, const char *value, uint64_t ttl_ms);
void mr_delete(mr_answer *answer, const char *key);

/* Adds to a number, and gives the sum. A key that is not there counts as 0. */
int64_t mr_add(mr_answer *answer, const char *key, int64_t number);

typedef struct mr_entry {
    const char *key, *value;
} mr_entry;

/* Finds keys with this beginning in their order, from behind `after` on (NULL: from the first).
 * There are no more when the answer is 0. */
size_t mr_scan(mr_answer *answer, const char *prefix, const char *after, const mr_entry **entries);

/* Timers by key, which are stored like changes of the state. A timer fires once, after all events
 * accepted before its time and before all others: `mr_handle` gets an event with its data and time.
 * `at_ms` must be later than the present event, and `data` may be NULL. Setting a key again
 * replaces its timer. */
void mr_set_timer(mr_answer *answer, const char *key, uint64_t at_ms, const char *data);
void mr_cancel_timer(mr_answer *answer, const char *key);

/* The key of the timer, if this is the event of one; otherwise NULL. The plugin must have asked for
 * the attributes `type` and `subject`. */
const char *mr_timer(const mr_event *event);

/* What another version remembers under a key: for `ttl_ms` milliseconds, and for good if that is
 * 0. */
typedef struct mr_old_entry {
    const char *key, *value;
    uint64_t ttl_ms;
} mr_old_entry;

/* A migrating plugin: a stateful one that can make its state of that of another version. Its state
 * begins empty, and has what `mr_put` and `mr_add` leave there. If an entry is rejected, the other
 * version goes on. */
void mr_migrate(const mr_old_entry *old, mr_answer *answer);

/* Frees memory when the event is done, and gives it back until then. */
void *mr_free_later(mr_answer *answer, void *memory);

/* ---- Its log ---- */

typedef enum mr_level { MR_TRACE, MR_DEBUG, MR_INFO, MR_WARN, MR_ERROR } mr_level;

void mr_log(mr_level level, const char *format, ...) __attribute__((format(printf, 2, 3)));

#ifdef __cplusplus
}
#endif
#endif
