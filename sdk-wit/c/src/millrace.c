/* Implements the exports of `../../wit/plugin.wit` by calling the plugin's `mr_*` functions.
 *
 * `plugin.h` is the header that wit-bindgen generates for the plugin's world. The shared types have
 * the same names in every world, so only the exports at the end depend on the plugin's kind. */
#include "millrace.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "millrace_rows.h"
#include "plugin.h"

struct mr_answer {
    bool is_kept, has_failed, may_retry;
    millrace_plugin_types_refusal_t failure; /* a refusal has the fields of every failure */
    plugin_list_string_t to;
    struct {
        mr_output *ptr;
        size_t len;
    } outputs;
    cJSON *json;
    struct {
        void **ptr;
        size_t len;
    } allocations; /* registered by `mr_free_later` */
};

struct mr_setup {
    plugin_wishes_t wishes;
    plugin_list_problem_t problems;
};

/* The subscription's destinations, and the attributes that the plugin requested. */
static plugin_list_string_t destinations, requested_attributes;

/* ---- Random numbers ---- */

/* `rand` and `srand` replace the C library's generator, whose state would carry over from one event
 * to the next. */
static unsigned short random_state[3];
static bool is_seeded;

__attribute__((weak)) void srand(unsigned seed)
{
    random_state[0] = 0;
    random_state[1] = (unsigned short)seed;
    random_state[2] = (unsigned short)(seed >> 16);
    is_seeded = true;
}

__attribute__((weak)) int rand(void)
{
    if (!is_seeded && getentropy(random_state, sizeof random_state) != 0)
        abort();
    is_seeded = true;
    return (int)nrand48(random_state);
}

/* ---- Memory ---- */

/* Overrides wit-bindgen's weak allocator to append a NUL to each allocation, so that strings from
 * the broker are valid C strings. */
__attribute__((export_name("cabi_realloc")))
void *cabi_realloc(void *old, size_t old_size, size_t align, size_t size)
{
    (void)old_size;
    if (size == 0)
        return (void *)align;
    char *memory = realloc(old, size + 1);
    if (memory == NULL)
        abort();
    memory[size] = '\0';
    return memory;
}

/* Appends a zeroed item to a list, and evaluates to its address. */
#define ADD(list)                                                                    \
    ((list)->ptr = grow_by_one((list)->ptr, (list)->len, sizeof *(list)->ptr),       \
     &(list)->ptr[(list)->len++])

static void *grow_by_one(void *items, size_t count, size_t size)
{
    char *memory = cabi_realloc(items, 0, 8, (count + 1) * size);
    memset(memory + count * size, 0, size);
    return memory;
}

/* Formats like `vsprintf`, into a newly allocated string. */
static char *format_alloc(const char *format, va_list args)
{
    va_list copy;
    va_copy(copy, args);
    int length = vsnprintf(NULL, 0, format, copy);
    va_end(copy);
    char *text = cabi_realloc(NULL, 0, 1, (size_t)length + 1);
    vsnprintf(text, (size_t)length + 1, format, args);
    return text;
}

const char *mr_pointer(const char *format, ...)
{
    static char pointer[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(pointer, sizeof pointer, format, args);
    va_end(args);
    return pointer;
}

/* Transfers ownership of the allocated `text` to `to`. */
static void move_string(plugin_string_t *to, char *text)
{
    to->ptr = (uint8_t *)text;
    to->len = strlen(text);
}

/* An empty string has no allocation, and thus no NUL. */
static const char *to_c_string(const plugin_string_t *from)
{
    return from->len == 0 ? "" : (const char *)from->ptr;
}

static bool contains(const plugin_list_string_t *names, const char *name)
{
    for (size_t i = 0; i < names->len; i++)
        if (strcmp(to_c_string(&names->ptr[i]), name) == 0)
            return true;
    return false;
}

/* ---- Description and configuration ---- */

void exports_plugin_describe(plugin_description_t *ret)
{
    const char *schema = mr_plugin.config_schema;
    plugin_string_dup(&ret->name, mr_plugin.name);
    plugin_string_dup(&ret->version, mr_plugin.version);
    plugin_string_dup(&ret->summary, mr_plugin.summary);
    plugin_string_dup(&ret->config_schema, schema ? schema : "{}");
    ret->destinations.len = 0;
}

bool exports_plugin_configure(plugin_setup_t *raw, plugin_wishes_t *ret,
                              plugin_list_problem_t *err)
{
    mr_setup setup = {0};
    destinations = raw->destinations;
    mr_configure(mr_parse_json(to_c_string(&raw->config), raw->config.len), &setup);
    mr_take_rows(); /* never freed, like the configuration */
    plugin_string_free(&raw->config);
    *ret = setup.wishes;
    *err = setup.problems;
    for (size_t i = 0; i < setup.wishes.attributes.len; i++)
        plugin_string_dup(ADD(&requested_attributes), to_c_string(&setup.wishes.attributes.ptr[i]));
    return setup.problems.len == 0;
}

void mr_wish(mr_setup *setup, const char *attribute)
{
    if (!contains(&setup->wishes.attributes, attribute))
        plugin_string_dup(ADD(&setup->wishes.attributes), attribute);
}

void mr_wish_body(mr_setup *setup)
{
    setup->wishes.body = true;
}

void mr_problem(mr_setup *setup, const char *pointer, const char *format, ...)
{
    plugin_problem_t *problem = ADD(&setup->problems);
    va_list args;
    va_start(args, format);
    plugin_string_dup(&problem->pointer, pointer);
    move_string(&problem->message, format_alloc(format, args));
    va_end(args);
}

bool mr_has_destination(const char *name)
{
    return contains(&destinations, name);
}

void mr_need_destination(mr_setup *setup, const char *pointer, const char *name)
{
    /* An empty list means that the destinations are not known yet. */
    if (destinations.len > 0 && !mr_has_destination(name))
        mr_problem(setup, pointer, "the subscription declares no destination \"%s\"", name);
}

/* ---- Events ---- */

const char *mr_attribute(const mr_event *event, const char *name)
{
    const plugin_list_option_string_t *attributes = event->attributes;
    for (size_t i = 0; i < requested_attributes.len; i++)
        if (strcmp(to_c_string(&requested_attributes.ptr[i]), name) == 0)
            return attributes->ptr[i].is_some ? to_c_string(&attributes->ptr[i].val) : NULL;
    mr_log(MR_ERROR, "the plugin does not ask for the attribute %s: mr_wish", name);
    abort();
}

cJSON *mr_json(const mr_event *event, mr_answer *answer)
{
    if (event->body == NULL)
        mr_refuse(answer, "/data", "no_data", "the event carries no data");
    else if (answer->json == NULL)
        answer->json = mr_parse_json(event->body, event->body_length);
    if (event->body != NULL && answer->json == NULL)
        mr_refuse(answer, "/data", "invalid_data", "the data is not JSON");
    return answer->json;
}

cJSON *mr_object(const mr_event *event, mr_answer *answer)
{
    cJSON *data = mr_json(event, answer);
    if (cJSON_IsObject(data))
        return data;
    mr_refuse(answer, "/data", "invalid_data", "the data is not a JSON object");
    return NULL;
}

/* ---- Results ---- */

void mr_keep(mr_answer *answer)
{
    answer->is_kept = true;
}

void mr_send(mr_answer *answer, const char *destination)
{
    plugin_string_dup(ADD(&answer->to), destination);
}

mr_output *mr_add_output(mr_answer *answer)
{
    return ADD(&answer->outputs);
}

void mr_set_body(mr_output *output, const void *data, size_t length)
{
    plugin_string_t copy;
    plugin_string_dup_n(&copy, data, length);
    millrace_plugin_types_payload_free(&output->payload);
    output->payload.tag = MILLRACE_PLUGIN_TYPES_PAYLOAD_REPLACED;
    output->payload.val.replaced = (plugin_list_u8_t){copy.ptr, copy.len};
}

void mr_set_json(mr_output *output, const cJSON *data)
{
    if (data == NULL) /* `mr_json` has rejected the event */
        return;
    char *text = mr_print_json(data);
    if (text == NULL)
        abort();
    mr_set_body(output, text, strlen(text));
    free(text);
}

void mr_set_attribute(mr_output *output, const char *name, const char *value)
{
    millrace_plugin_types_attribute_edit_t *edit = ADD(&output->attributes);
    plugin_string_dup(&edit->name, name);
    edit->value.is_some = value != NULL;
    if (value != NULL)
        plugin_string_dup(&edit->value.val, value);
}

void mr_send_to(mr_output *output, const char *destination)
{
    plugin_string_dup(ADD(&output->to), destination);
}

void mr_delay(mr_output *output, uint64_t milliseconds)
{
    output->delay_ms.is_some = true;
    output->delay_ms.val = milliseconds;
}

void *mr_free_later(mr_answer *answer, void *memory)
{
    *ADD(&answer->allocations) = memory;
    return memory;
}

/* Frees the outputs from index `from` on, and the list itself. */
static void free_outputs(mr_answer *answer, size_t from)
{
    for (size_t i = from; i < answer->outputs.len; i++)
        millrace_plugin_types_output_free(&answer->outputs.ptr[i]);
    free(answer->outputs.ptr);
}

/* Records a failure, unless the event has already failed. */
static void fail(mr_answer *answer, const char *code, const char *pointer, const char *format,
                 va_list args)
{
    if (answer->has_failed)
        return;
    answer->has_failed = true;
    plugin_string_dup(&answer->failure.code, code);
    plugin_string_dup(&answer->failure.pointer, pointer);
    move_string(&answer->failure.detail, format_alloc(format, args));
}

void mr_reject(mr_answer *answer, const char *code, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    fail(answer, code, "", format, args);
    va_end(args);
}

void mr_refuse(mr_answer *answer, const char *pointer, const char *code, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    fail(answer, code, pointer, format, args);
    va_end(args);
}

void mr_retry(mr_answer *answer, const char *code, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    answer->may_retry = answer->may_retry || !answer->has_failed;
    fail(answer, code, "", format, args);
    va_end(args);
}

void mr_log(mr_level level, const char *format, ...)
{
    plugin_string_t line;
    va_list args;
    va_start(args, format);
    move_string(&line, format_alloc(format, args));
    va_end(args);
    millrace_plugin_log_write((uint8_t)level, &line);
    free(line.ptr);
}

/* ---- Batches ---- */

static void free_allocations(mr_answer *answer)
{
    for (size_t i = 0; i < answer->allocations.len; i++)
        free(answer->allocations.ptr[i]);
    free(answer->allocations.ptr);
    cJSON_Delete(mr_take_rows());
}

/* Calls the plugin's handler for one event, and returns the result. */
static mr_answer run_handler(const plugin_event_t *raw,
                             void (*handler)(const mr_event *, mr_answer *))
{
    const plugin_list_u8_t *body = &raw->body.val;
    const mr_event event = {
        .body = !raw->body.is_some ? NULL : body->len == 0 ? "" : (const char *)body->ptr,
        .body_length = raw->body.is_some ? body->len : 0,
        .accepted_at_ms = raw->accepted_at_ms,
        .attributes = &raw->attributes,
    };
    mr_answer answer = {0};
    is_seeded = false;
    handler(&event, &answer);
    cJSON_Delete(answer.json);
    free_allocations(&answer);
    if (answer.has_failed) {
        plugin_list_string_free(&answer.to);
        free_outputs(&answer, 0);
    }
    return answer;
}

/* Defines the export that the broker calls with a batch. It returns one result per event. */
#define EXPORT(name, results, to_result, to_failure)                                 \
    void exports_plugin_##name(plugin_list_event_t *batch, results *ret)             \
    {                                                                                \
        ret->len = batch->len;                                                       \
        ret->ptr = cabi_realloc(NULL, 0, 8, batch->len * sizeof *ret->ptr);          \
        for (size_t i = 0; i < batch->len; i++) {                                    \
            mr_answer answer = run_handler(&batch->ptr[i], mr_##name);               \
            ret->ptr[i].is_err = answer.has_failed;                                  \
            if (answer.has_failed)                                                   \
                ret->ptr[i].val.err = to_failure(&answer);                           \
            else                                                                     \
                ret->ptr[i].val.ok = to_result(&answer);                             \
        }                                                                            \
        plugin_list_event_free(batch);                                               \
    }

#if defined MR_admission

static plugin_refusal_t to_refusal(const mr_answer *answer)
{
    return answer->failure;
}

static plugin_option_change_t to_change(mr_answer *answer)
{
    plugin_option_change_t change = {.is_some = answer->outputs.len > 0};
    if (change.is_some) {
        mr_output *output = &answer->outputs.ptr[0];
        change.val = (plugin_change_t){output->payload, output->attributes};
        plugin_list_string_free(&output->to);
        free_outputs(answer, 1);
    }
    return change;
}

EXPORT(admit, plugin_list_result_option_change_refusal_t, to_change, to_refusal)

#else

static plugin_failure_t to_failure(mr_answer *answer)
{
    const millrace_plugin_types_refusal_t *failure = &answer->failure;
    plugin_string_free(&answer->failure.pointer);
    return (plugin_failure_t){
        .tag = answer->may_retry ? MILLRACE_PLUGIN_TYPES_FAILURE_RETRY
                                 : MILLRACE_PLUGIN_TYPES_FAILURE_REJECT,
        .val.reject = {failure->code, failure->detail},
    };
}

#if defined MR_filter

static bool to_match(const mr_answer *answer)
{
    return answer->is_kept;
}

EXPORT(matches, plugin_list_result_bool_failure_t, to_match, to_failure)

#elif defined MR_router

static plugin_list_string_t to_destinations(const mr_answer *answer)
{
    return answer->to;
}

EXPORT(route, plugin_list_result_list_string_failure_t, to_destinations, to_failure)

#elif defined MR_transform || defined MR_stateful || defined MR_migrating

static plugin_list_output_t to_outputs(const mr_answer *answer)
{
    return (plugin_list_output_t){answer->outputs.ptr, answer->outputs.len};
}

#ifdef MR_transform
EXPORT(transform, plugin_list_result_list_output_failure_t, to_outputs, to_failure)
#else
bool exports_plugin_handle(plugin_event_t *event, plugin_list_output_t *ret, plugin_failure_t *err)
{
    mr_answer answer = run_handler(event, mr_handle);
    plugin_event_free(event);
    if (answer.has_failed)
        *err = to_failure(&answer);
    else
        *ret = to_outputs(&answer);
    return !answer.has_failed;
}
#endif

#ifdef MR_migrating
bool exports_plugin_migrate(plugin_list_old_entry_t *old, plugin_failure_t *err)
{
    mr_answer answer = {0};
    for (size_t i = 0; i < old->len && !answer.has_failed; i++) {
        const plugin_old_entry_t *raw = &old->ptr[i];
        const mr_old_entry entry = {
            .key = to_c_string(&raw->key),
            .value = raw->value.len == 0 ? "" : (const char *)raw->value.ptr,
            .ttl_ms = raw->ttl_ms.is_some ? raw->ttl_ms.val : 0,
        };
        mr_migrate(&entry, &answer);
    }
    free_allocations(&answer);
    plugin_list_old_entry_free(old);
    if (answer.has_failed)
        *err = to_failure(&answer);
    return !answer.has_failed;
}
#endif

#else
#error "name the kind of the plugin, as in -DMR_router"
#endif
#endif
