/* Numbers the orders of each customer. Version 1 treated customer names as case-sensitive. This
 * version ignores case, so its migration adds up the counts of names that differ only in case. */
#include "millrace.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

const mr_description mr_plugin = {
    .name = "order-counter",
    .version = "2.0.0",
    .summary = "Numbers the orders of each customer.",
};

void mr_configure(const cJSON *config, mr_setup *setup)
{
    (void)config;
    mr_wish(setup, "subject");
}

/* Returns `name` in lower case, in a static buffer that the next call overwrites. */
static const char *to_lowercase(const char *name)
{
    static char text[257];
    size_t i = 0;
    for (; name[i] != '\0' && i < sizeof text - 1; i++)
        text[i] = (char)tolower((unsigned char)name[i]);
    text[i] = '\0';
    return text;
}

void mr_handle(const mr_event *event, mr_answer *answer)
{
    const char *customer = mr_attribute(event, "subject");
    char orders[21];
    if (customer == NULL) {
        mr_reject(answer, "no_customer", "the order names no customer");
        return;
    }
    snprintf(orders, sizeof orders, "%lld", (long long)mr_add(answer, to_lowercase(customer), 1));
    mr_set_attribute(mr_add_output(answer), "orders", orders);
}

void mr_migrate(const mr_old_entry *old, mr_answer *answer)
{
    mr_add(answer, to_lowercase(old->key), atoll(old->value));
}
