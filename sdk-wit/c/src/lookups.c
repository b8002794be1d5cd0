/* Implements the lookup functions of `millrace.h`. The linker drops those that a plugin does not
 * call, and their imports with them. */
#include "millrace.h"

#include <stdlib.h>
#include <string.h>

#include "millrace_rows.h"
#include "plugin.h"

typedef bool row_finder(plugin_string_t *name, plugin_string_t *key, plugin_list_u8_t *value);

/* Owns the rows that the plugin has read during the current call. */
static cJSON *rows;

cJSON *mr_take_rows(void)
{
    cJSON *taken = rows;
    rows = NULL;
    return taken;
}

static const cJSON *read_row(row_finder *find, const char *name, const char *key)
{
    if (key == NULL)
        return NULL;

    plugin_string_t wit_name, wit_key;
    plugin_list_u8_t value;
    plugin_string_set(&wit_name, name);
    plugin_string_set(&wit_key, key);
    if (!find(&wit_name, &wit_key, &value))
        return NULL;

    /* `cabi_realloc` in `millrace.c` has appended a NUL. */
    cJSON *row = mr_parse_json((const char *)value.ptr, value.len);
    free(value.ptr);

    /* A row that cannot be read must not look like a missing one. */
    if (rows == NULL)
        rows = cJSON_CreateArray();
    if (!cJSON_AddItemToArray(rows, row))
        abort();
    return row;
}

const cJSON *mr_lookup(const char *name, const char *key)
{
    return read_row(millrace_plugin_lookups_get, name, key);
}

const cJSON *mr_lookup_floor(const char *name, const char *key)
{
    return read_row(millrace_plugin_lookups_floor, name, key);
}

mr_digest mr_hmac(const char *name, const char *key, const void *data, size_t length)
{
    plugin_string_t wit_name, wit_key;
    plugin_list_u8_t wit_data = {(uint8_t *)data, length}, result;
    plugin_string_set(&wit_name, name);
    plugin_string_set(&wit_key, key);
    millrace_plugin_lookups_hmac(&wit_name, &wit_key, &wit_data, &result);

    mr_digest digest = {0};
    memcpy(digest.bytes, result.ptr, sizeof digest.bytes);
    free(result.ptr);

    static const char hex_digits[] = "0123456789abcdef";
    for (size_t i = 0; i < sizeof digest.bytes; i++) {
        digest.hex[2 * i] = hex_digits[digest.bytes[i] >> 4];
        digest.hex[2 * i + 1] = hex_digits[digest.bytes[i] & 15];
    }
    return digest;
}
