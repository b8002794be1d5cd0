/* Reads and writes JSON without changing numbers.
 *
 * cJSON holds a number as a double, and prints that. Where this would change the number's text,
 * the text is kept in the item's `valuestring`, which cJSON copies and frees with the item. */
#include "millrace.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

/* cJSON prints up to this many digits of a double exactly. */
#define EXACT_DIGITS 15

static bool is_digit(char character)
{
    return character >= '0' && character <= '9';
}

static const char *skip_digits(const char *text)
{
    while (is_digit(*text))
        text++;
    return text;
}

/* Returns the start of the next number outside of strings. cJSON has found that there is one. */
static const char *find_number(const char *text)
{
    for (; *text != '-' && !is_digit(*text); text++) {
        if (*text != '"')
            continue;
        for (text++; *text != '"'; text++)
            if (*text == '\\')
                text++;
    }
    return text;
}

/* Moves `*cursor` past the number that it points at. Returns whether its text must be kept. */
static bool scan_number(const char **cursor)
{
    const char *start = *cursor;
    const char *integer = *start == '-' ? start + 1 : start;
    const char *end = skip_digits(integer);

    /* cJSON also accepts forms such as `007` and `1.`, which must not reach an output. */
    bool is_valid = end == integer + 1 || (end > integer && *integer != '0');
    bool would_change = *start == '-' && *integer == '0' && *end != '.';

    if (*end == '.') {
        end = skip_digits(end + 1);
        is_valid = is_valid && is_digit(end[-1]);
        /* cJSON drops trailing zeros, and prints small numbers with an exponent. */
        would_change = end[-1] == '0' || strncmp(integer, "0.0000", 6) == 0;
    }
    if (*end == 'e' || *end == 'E') {
        end += end[1] == '+' || end[1] == '-' ? 2 : 1;
        end = skip_digits(end);
        would_change = true;
    }

    *cursor = end;
    return is_valid && (would_change || end - integer > EXACT_DIGITS);
}

/* Pairs the numbers in `item` with those from `*cursor` on. Both are in the same order. */
static void keep_number_texts(cJSON *item, const char **cursor)
{
    for (cJSON *child = item->child; child != NULL; child = child->next)
        keep_number_texts(child, cursor);
    if (!cJSON_IsNumber(item))
        return;

    const char *start = *cursor = find_number(*cursor);
    if (!scan_number(cursor))
        return;

    size_t length = (size_t)(*cursor - start);
    item->valuestring = cJSON_malloc(length + 1);
    if (item->valuestring == NULL)
        abort();
    memcpy(item->valuestring, start, length);
    item->valuestring[length] = '\0';
}

cJSON *mr_parse_json(const char *text, size_t length)
{
    /* The length includes the NUL, so that cJSON rejects trailing characters. */
    cJSON *data = cJSON_ParseWithLengthOpts(text, length + 1, NULL, true);
    if (data != NULL)
        keep_number_texts(data, &text);
    return data;
}

/* Returns whether `item` is a number with a kept text, and still has that value. */
static bool is_unchanged_number(const cJSON *item)
{
    if (item->valuestring == NULL || !cJSON_IsNumber(item))
        return false;

    double original = strtod(item->valuestring, NULL);
    return original == item->valuedouble && signbit(original) == signbit(item->valuedouble);
}

/* Marks a number that is a raw item while it is printed. cJSON ignores this bit of `type`. */
#define PRINTED_RAW (1 << 16)
#define NUMBER_OR_RAW (cJSON_Number | cJSON_Raw | PRINTED_RAW)

/* cJSON prints the `valuestring` of a raw item as it is. */
static void make_numbers_raw(cJSON *item)
{
    if (is_unchanged_number(item))
        item->type ^= NUMBER_OR_RAW;
    for (cJSON *child = item->child; child != NULL; child = child->next)
        make_numbers_raw(child);
}

static void restore_numbers(cJSON *item)
{
    if (item->type & PRINTED_RAW)
        item->type ^= NUMBER_OR_RAW;
    for (cJSON *child = item->child; child != NULL; child = child->next)
        restore_numbers(child);
}

char *mr_print_json(const cJSON *data)
{
    if (data == NULL)
        return NULL;

    /* Changing the items and restoring them costs less than printing a copy. */
    cJSON *items = (cJSON *)data;
    make_numbers_raw(items);
    char *text = cJSON_PrintUnformatted(items);
    restore_numbers(items);
    return text;
}
