/* Speaks the contract (`../../wit/plugin.wit`) for a plugin. `plugin.h` is what wit-bindgen makes of the
 * world of its kind; what all kinds share is the same in each. */
#include "millrace.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "plugin.h"

struct mr_answer {
    bool keeps, has_failed, may_retry;
    millrace_plugin_types_refusal_t failure; /* has all parts of any failure */
    plugin_list_string_t to;
    struct {
        mr_output *ptr;
        size_t len;
    } outputs;
    cJSON *json;
    struct {
        void **ptr;
        size_t len;
    } borrowed;
};

struct mr_setup {
    plugin_wishes_t wishes;
    plugin_list_problem_t problems;
};

/* What `configure` got and asked for. */
static plugin_list_string_t destinations, wished;

/* ---- Random numbers ---- */

/* In place of the C library's generator, which would run on from one event to the next. */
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

/* In place of the weak one of wit-bindgen: all that the broker hands over has a NUL behind it, and
 * so a string is one of C. */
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

/* Adds an item to a list, all zeros, and gives its place. */
#define ADD(list)                                                                    \
    ((list)->ptr = grown((list)->ptr, (list)->len, sizeof *(list)->ptr),             \
     &(list)->ptr[(list)->len++])

static void *grown(void *items, size_t count, size_t size)
{
    char *memory = cabi_realloc(items, 0, 8, (count + 1) * size);
    memset(memory + count * size, 0, size);
    return memory;
}

/* Text made by a format of printf. */
static char *formatted(const char *format, va_list values)
{
    va_list again;
    va_copy(again, values);
    int length = vsnprintf(NULL, 0, format, again);
    va_end(again);
    char *text = cabi_realloc(NULL, 0, 1, (size_t)length + 1);
    vsnprintf(text, (size_t)length + 1, format, values);
    return text;
}

const char *mr_pointer(const char *format, ...)
{
    static char pointer[1024];
    va_list values;
    va_start(values, format);
    vsnprintf(pointer, sizeof pointer, format, values);
    va_end(values);
    return pointer;
}

/* Hands allocated text over. */
static void give(plugin_string_t *to, char *text)
{
    to->ptr = (uint8_t *)text;
    to->len = strlen(text);
}

static const char *text_of(const plugin_string_t *from)
{
    return from->len == 0 ? "" : (const char *)from->ptr;
}

static bool contains(const plugin_list_string_t *names, const char *name)
{
    for (size_t at = 0; at < names->len; at++)
        if (strcmp(text_of(&names->ptr[at]), name) == 0)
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

bool exports_plugin_configure(plugin_setup_t *given, plugin_wishes_t *ret,
                              plugin_list_problem_t *err)
{
    mr_setup setup = {0};
    destinations = given->destinations;
    mr_configure(cJSON_Parse(text_of(&given->config)), &setup);
    plugin_string_free(&given->config);
    *ret = setup.wishes;
    *err = setup.problems;
    for (size_t at = 0; at < setup.wishes.attributes.len; at++)
        plugin_string_dup(ADD(&wished), text_of(&setup.wishes.attributes.ptr[at]));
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
    va_list values;
    va_start(values, format);
    plugin_string_dup(&problem->pointer, pointer);
    give(&problem->message, formatted(format, values));
    va_end(values);
}

bool mr_has_destination(const char *name)
{
    return contains(&destinations, name);
}

void mr_need_destination(mr_setup *setup, const char *pointer, const char *name)
{
    /* Without any, they are not known yet. */
    if (destinations.len > 0 && !mr_has_destination(name))
        mr_problem(setup, pointer, "the subscription declares no destination \"%s\"", name);
}

/* ---- Events ---- */

const char *mr_attribute(const mr_event *event, const char *name)
{
    const plugin_list_option_string_t *attributes = event->attributes;
    for (size_t at = 0; at < wished.len; at++)
        if (strcmp(text_of(&wished.ptr[at]), name) == 0)
            return attributes->ptr[at].is_some ? text_of(&attributes->ptr[at].val) : NULL;
    mr_log(MR_ERROR, "the plugin does not ask for the attribute %s: mr_wish", name);
    abort();
}

cJSON *mr_json(const mr_event *event, mr_answer *answer)
{
    if (event->body == NULL)
        mr_refuse(answer, "/data", "no_data", "the event carries no data");
    else if (answer->json == NULL)
        /* To the NUL behind the data, so that nothing else can follow. */
        answer->json = cJSON_ParseWithLengthOpts(event->body, event->body_length + 1, NULL, true);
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

/* ---- Answers ---- */

void mr_keep(mr_answer *answer)
{
    answer->keeps = true;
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
    char *text = cJSON_PrintUnformatted(data);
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
    *ADD(&answer->borrowed) = memory;
    return memory;
}

/* Frees the outputs from this one on, and the list of all. */
static void free_outputs(mr_answer *answer, size_t from)
{
    for (size_t at = from; at < answer->outputs.len; at++)
        millrace_plugin_types_output_free(&answer->outputs.ptr[at]);
    free(answer->outputs.ptr);
}

static void fail(mr_answer *answer, const char *code, const char *pointer, const char *format,
                 va_list values)
{
    if (answer->has_failed)
        return;
    answer->has_failed = true;
    plugin_string_dup(&answer->failure.code, code);
    plugin_string_dup(&answer->failure.pointer, pointer);
    give(&answer->failure.detail, formatted(format, values));
}

void mr_reject(mr_answer *answer, const char *code, const char *format, ...)
{
    va_list values;
    va_start(values, format);
    fail(answer, code, "", format, values);
    va_end(values);
}

void mr_refuse(mr_answer *answer, const char *pointer, const char *code, const char *format, ...)
{
    va_list values;
    va_start(values, format);
    fail(answer, code, pointer, format, values);
    va_end(values);
}

void mr_retry(mr_answer *answer, const char *code, const char *format, ...)
{
    va_list values;
    va_start(values, format);
    answer->may_retry = answer->may_retry || !answer->has_failed;
    fail(answer, code, "", format, values);
    va_end(values);
}

void mr_log(mr_level level, const char *format, ...)
{
    plugin_string_t line;
    va_list values;
    va_start(values, format);
    give(&line, formatted(format, values));
    va_end(values);
    millrace_plugin_log_write((uint8_t)level, &line);
    free(line.ptr);
}

/* ---- Batches ---- */

static void free_borrowed(mr_answer *answer)
{
    for (size_t at = 0; at < answer->borrowed.len; at++)
        free(answer->borrowed.ptr[at]);
    free(answer->borrowed.ptr);
}

/* What the plugin makes of one event, by the function of its kind. */
static mr_answer decided(const plugin_event_t *given, void (*decide)(const mr_event *, mr_answer *))
{
    const plugin_list_u8_t *body = &given->body.val;
    const mr_event event = {
        .body = !given->body.is_some ? NULL : body->len == 0 ? "" : (const char *)body->ptr,
        .body_length = given->body.is_some ? body->len : 0,
        .accepted_at_ms = given->accepted_at_ms,
        .attributes = &given->attributes,
    };
    mr_answer answer = {0};
    is_seeded = false;
    decide(&event, &answer);
    cJSON_Delete(answer.json);
    free_borrowed(&answer);
    if (answer.has_failed) {
        plugin_list_string_free(&answer.to);
        free_outputs(&answer, 0);
    }
    return answer;
}

/* The function that the broker calls with a batch: it has one result for each event. */
#define EXPORT(name, results, result_of, failure_of)                                 \
    void exports_plugin_##name(plugin_list_event_t *batch, results *ret)             \
    {                                                                                \
        ret->len = batch->len;                                                       \
        ret->ptr = cabi_realloc(NULL, 0, 8, batch->len * sizeof *ret->ptr);          \
        for (size_t at = 0; at < batch->len; at++) {                                 \
            mr_answer answer = decided(&batch->ptr[at], mr_##name);                  \
            ret->ptr[at].is_err = answer.has_failed;                                 \
            if (answer.has_failed)                                                   \
                ret->ptr[at].val.err = failure_of(&answer);                          \
            else                                                                     \
                ret->ptr[at].val.ok = result_of(&answer);                            \
        }                                                                            \
        plugin_list_event_free(batch);                                               \
    }

#if defined MR_admission

static plugin_refusal_t refusal_of(const mr_answer *answer)
{
    return answer->failure;
}

static plugin_option_change_t change_of(mr_answer *answer)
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

EXPORT(admit, plugin_list_result_option_change_refusal_t, change_of, refusal_of)

#else

static plugin_failure_t failure_of(mr_answer *answer)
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

static bool keeps(const mr_answer *answer)
{
    return answer->keeps;
}

EXPORT(matches, plugin_list_result_bool_failure_t, keeps, failure_of)

#elif defined MR_router

static plugin_list_string_t names_of(const mr_answer *answer)
{
    return answer->to;
}

EXPORT(route, plugin_list_result_list_string_failure_t, names_of, failure_of)

#elif defined MR_transform || defined MR_stateful || defined MR_migrating

static plugin_list_output_t outputs_of(const mr_answer *answer)
{
    return (plugin_list_output_t){answer->outputs.ptr, answer->outputs.len};
}

#ifdef MR_transform
EXPORT(transform, plugin_list_result_list_output_failure_t, outputs_of, failure_of)
#else
bool exports_plugin_handle(plugin_event_t *event, plugin_list_output_t *ret, plugin_failure_t *err)
{
    mr_answer answer = decided(event, mr_handle);
    plugin_event_free(event);
    if (answer.has_failed)
        *err = failure_of(&answer);
    else
        *ret = outputs_of(&answer);
    return !answer.has_failed;
}
#endif

#ifdef MR_migrating
bool exports_plugin_migrate(plugin_list_old_entry_t *old, plugin_failure_t *err)
{
    mr_answer answer = {0};
    for (size_t at = 0; at < old->len && !answer.has_failed; at++) {
        const plugin_old_entry_t *given = &old->ptr[at];
        const mr_old_entry entry = {
            .key = text_of(&given->key),
            .value = given->value.len == 0 ? "" : (const char *)given->value.ptr,
            .ttl_ms = given->ttl_ms.is_some ? given->ttl_ms.val : 0,
        };
        mr_migrate(&entry, &answer);
    }
    free_borrowed(&answer);
    plugin_list_old_entry_free(old);
    if (answer.has_failed)
        *err = failure_of(&answer);
    return !answer.has_failed;
}
#endif

#else
#error "name the kind of the plugin, as in -DMR_router"
#endif
#endif
