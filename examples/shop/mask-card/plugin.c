/* `mask-card`: replaces all but the last four digits of an order's card number with `*`. */
#include <ctype.h>
#include <string.h>

#include "millrace.h"

const mr_description mr_plugin = {
    .name = "mask-card",
    .version = "0.1.0",
    .summary = "Masks all but the last four digits of a card number.",
};

void mr_configure(const cJSON *config, mr_setup *setup)
{
    (void)config;
    mr_wish_body(setup);
}

void mr_admit(const mr_event *event, mr_answer *answer)
{
    cJSON *order = mr_object(event, answer);
    char *card = cJSON_GetStringValue(cJSON_GetObjectItemCaseSensitive(order, "card"));
    int digits = 0;

    /* Without an output, the topic accepts the event as it is. */
    if (card == NULL)
        return;
    for (size_t i = strlen(card); i-- > 0;) {
        if (isdigit((unsigned char)card[i]) && ++digits > 4)
            card[i] = '*';
    }
    mr_set_json(mr_add_output(answer), order);
}
