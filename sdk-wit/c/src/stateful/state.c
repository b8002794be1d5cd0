/* What a stateful plugin remembers. The broker hands text over with a NUL behind it (`cabi_realloc`). */
#include "../millrace.h"

#include <stdlib.h>
#include <string.h>

#include "plugin.h"

/* Fails the event when the broker does not keep a change. */
static void refuse(mr_answer *answer, millrace_plugin_state_refusal_t why)
{
    switch (why) {
    case MILLRACE_PLUGIN_STATE_REFUSAL_BAD_KEY:
        mr_reject(answer, "bad_key", "a key has 1 to 256 bytes");
        break;
    case MILLRACE_PLUGIN_STATE_REFUSAL_TOO_LARGE:
        mr_reject(answer, "change_too_large", "the event changes too much of the state");
        break;
    case MILLRACE_PLUGIN_STATE_REFUSAL_FULL:
        mr_reject(answer, "state_full", "the subscription remembers as much as it may");
        break;
    default:
        mr_reject(answer, "no_number", "the value to add to is no number");
    }
}

static plugin_string_t named(const char *text)
{
    plugin_string_t name;
    plugin_string_set(&name, text);
    return name;
}

const char *mr_get(mr_answer *answer, const char *key)
{
    plugin_string_t name = named(key);
    plugin_list_u8_t value;
    if (!millrace_plugin_state_get(&name, &value))
        return NULL;
    return value.len == 0 ? "" : mr_free_later(answer, value.ptr);
}

void mr_put(mr_answer *answer, const char *key, const char *value, uint64_t ttl_ms)
{
    plugin_string_t name = named(key), text = named(value);
    plugin_list_u8_t bytes = {text.ptr, text.len};
    millrace_plugin_state_refusal_t why;
    if (!millrace_plugin_state_put(&name, &bytes, ttl_ms > 0 ? &ttl_ms : NULL, &why))
        refuse(answer, why);
}

void mr_delete(mr_answer *answer, const char *key)
{
    plugin_string_t name = named(key);
    millrace_plugin_state_refusal_t why;
    if (!millrace_plugin_state_delete(&name, &why))
        refuse(answer, why);
}

int64_t mr_add(mr_answer *answer, const char *key, int64_t number)
{
    plugin_string_t name = named(key);
    millrace_plugin_state_refusal_t why;
    int64_t sum = 0;
    if (!millrace_plugin_state_add(&name, number, &sum, &why))
        refuse(answer, why);
    return sum;
}

size_t mr_scan(mr_answer *answer, const char *prefix, const char *after, const mr_entry **entries)
{
    plugin_string_t beginning = named(prefix), last = named(after ? after : "");
    millrace_plugin_state_list_entry_t found;
    millrace_plugin_state_scan(&beginning, after ? &last : NULL, 1000, &found);
    if (found.len == 0)
        return 0;
    mr_entry *list = mr_free_later(answer, calloc(found.len, sizeof *list));
    for (size_t at = 0; at < found.len; at++) {
        const plugin_list_u8_t *value = &found.ptr[at].value;
        list[at].key = mr_free_later(answer, found.ptr[at].key.ptr);
        list[at].value = value->len == 0 ? "" : mr_free_later(answer, value->ptr);
    }
    free(found.ptr);
    *entries = list;
    return found.len;
}

static void refuse_timer(mr_answer *answer, millrace_plugin_timers_refusal_t why)
{
    switch (why) {
    case MILLRACE_PLUGIN_TIMERS_REFUSAL_BAD_KEY:
        mr_reject(answer, "bad_key", "a timer's key has 1 to 256 bytes, and no control characters");
        break;
    case MILLRACE_PLUGIN_TIMERS_REFUSAL_TOO_LARGE:
        mr_reject(answer, "change_too_large", "the event's timers are too many or too large");
        break;
    case MILLRACE_PLUGIN_TIMERS_REFUSAL_FULL:
        mr_reject(answer, "state_full", "the subscription has reached its limit of timers");
        break;
    default:
        mr_reject(answer, "bad_time", "a timer must be later than its event, by at most 100 years");
    }
}

void mr_set_timer(mr_answer *answer, const char *key, uint64_t at_ms, const char *data)
{
    plugin_string_t name = named(key), text = named(data ? data : "");
    plugin_list_u8_t bytes = {text.ptr, text.len};
    millrace_plugin_timers_refusal_t why;
    if (!millrace_plugin_timers_set(&name, at_ms, &bytes, &why))
        refuse_timer(answer, why);
}

void mr_cancel_timer(mr_answer *answer, const char *key)
{
    plugin_string_t name = named(key);
    millrace_plugin_timers_refusal_t why;
    if (!millrace_plugin_timers_cancel(&name, &why))
        refuse_timer(answer, why);
}

const char *mr_timer(const mr_event *event)
{
    const char *type = mr_attribute(event, "type");
    return type && strcmp(type, "millrace.timer") == 0 ? mr_attribute(event, "subject") : NULL;
}
