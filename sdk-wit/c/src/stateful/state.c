/* Implements the state and timer functions of `millrace.h`. Strings from the broker are already
 * NUL-terminated: see `cabi_realloc` in `millrace.c`. */
#include "../millrace.h"

#include <stdlib.h>
#include <string.h>

#include "plugin.h"

/* Rejects the event because the broker refused a write. */
static void reject_write(mr_answer *answer, millrace_plugin_state_refusal_t refusal)
{
    switch (refusal) {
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

/* Wraps a C string for the bindings, without copying it. */
static plugin_string_t borrow_string(const char *text)
{
    plugin_string_t string;
    plugin_string_set(&string, text);
    return string;
}

const char *mr_get(mr_answer *answer, const char *key)
{
    plugin_string_t wit_key = borrow_string(key);
    plugin_list_u8_t value;
    if (!millrace_plugin_state_get(&wit_key, &value))
        return NULL;
    return value.len == 0 ? "" : mr_free_later(answer, value.ptr);
}

void mr_put(mr_answer *answer, const char *key, const char *value, uint64_t ttl_ms)
{
    plugin_string_t wit_key = borrow_string(key), text = borrow_string(value);
    plugin_list_u8_t bytes = {text.ptr, text.len};
    millrace_plugin_state_refusal_t refusal;
    if (!millrace_plugin_state_put(&wit_key, &bytes, ttl_ms > 0 ? &ttl_ms : NULL, &refusal))
        reject_write(answer, refusal);
}

void mr_delete(mr_answer *answer, const char *key)
{
    plugin_string_t wit_key = borrow_string(key);
    millrace_plugin_state_refusal_t refusal;
    if (!millrace_plugin_state_delete(&wit_key, &refusal))
        reject_write(answer, refusal);
}

int64_t mr_add(mr_answer *answer, const char *key, int64_t number)
{
    plugin_string_t wit_key = borrow_string(key);
    millrace_plugin_state_refusal_t refusal;
    int64_t sum = 0;
    if (!millrace_plugin_state_add(&wit_key, number, &sum, &refusal))
        reject_write(answer, refusal);
    return sum;
}

size_t mr_scan(mr_answer *answer, const char *prefix, const char *after, const mr_entry **entries)
{
    plugin_string_t wit_prefix = borrow_string(prefix);
    plugin_string_t wit_after = borrow_string(after ? after : "");
    millrace_plugin_state_list_entry_t page;
    millrace_plugin_state_scan(&wit_prefix, after ? &wit_after : NULL, 1000, &page);
    if (page.len == 0)
        return 0;
    mr_entry *list = mr_free_later(answer, calloc(page.len, sizeof *list));
    for (size_t i = 0; i < page.len; i++) {
        const plugin_list_u8_t *value = &page.ptr[i].value;
        list[i].key = mr_free_later(answer, page.ptr[i].key.ptr);
        list[i].value = value->len == 0 ? "" : mr_free_later(answer, value->ptr);
    }
    free(page.ptr);
    *entries = list;
    return page.len;
}

static void reject_timer(mr_answer *answer, millrace_plugin_timers_refusal_t refusal)
{
    switch (refusal) {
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
    plugin_string_t wit_key = borrow_string(key), text = borrow_string(data ? data : "");
    plugin_list_u8_t bytes = {text.ptr, text.len};
    millrace_plugin_timers_refusal_t refusal;
    if (!millrace_plugin_timers_set(&wit_key, at_ms, &bytes, &refusal))
        reject_timer(answer, refusal);
}

void mr_cancel_timer(mr_answer *answer, const char *key)
{
    plugin_string_t wit_key = borrow_string(key);
    millrace_plugin_timers_refusal_t refusal;
    if (!millrace_plugin_timers_cancel(&wit_key, &refusal))
        reject_timer(answer, refusal);
}

const char *mr_timer(const mr_event *event)
{
    const char *type = mr_attribute(event, "type");
    return type && strcmp(type, "millrace.timer") == 0 ? mr_attribute(event, "subject") : NULL;
}
