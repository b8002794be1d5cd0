/* Reminds of an order that is not paid within a second. */
#include "millrace.h"

#include <string.h>

const mr_description mr_plugin = {
    .name = "reminder-c",
    .version = "1.0.0",
    .summary = "Reminds of an order that is not paid within a second.",
};

void mr_configure(const cJSON *config, mr_setup *setup)
{
    (void)config;
    mr_wish(setup, "type");
    mr_wish(setup, "subject");
    mr_wish_body(setup);
}

void mr_handle(const mr_event *event, mr_answer *answer)
{
    const char *order = mr_attribute(event, "subject"), *type = mr_attribute(event, "type");
    if (mr_timer(event))
        mr_set_attribute(mr_add_output(answer), "type", "reminder");
    else if (strcmp(type, "paid") == 0)
        mr_cancel_timer(answer, order);
    else
        mr_set_timer(answer, order, event->accepted_at_ms + (strcmp(type, "order") ? 0 : 1000),
                     event->body);
}
