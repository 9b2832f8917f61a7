// Does what its message says: sends two requests, or makes a mistake that must not pass for a delivery. Without a word it is the
// template's handler.
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "outboxd.h"

#define deliver invoice
#include "invoice.inc"
#undef deliver
#define deliver pay
#include "payment.inc"
#undef deliver
#define deliver template
#include "template.inc"
#undef deliver

static bool two(const char *url, outboxd_failure *failure)
{
    for (int part = 0; part < 2; part++) {
        plugin_list_u8_t body = bodyf("{\"random\": [\"%s\", \"%x %x\", \"%llx\"]}", random_uuid(), rand(), rand(),
                                      (unsigned long long)random_number());
        const outboxd_answer *response = post_json(url, body, failure);
        if (response == NULL)
            return false;
        if (response->status != 200)
            return retry(failure, -1, "HTTP %d", response->status);
    }
    return true;
}

static bool pass_on(plugin_list_u8_t payload, outboxd_failure *failure)
{
    publish((outboxd_new_message){.topic = "mail.copy", .payload = payload});
    // A dismissed failure does not count.
    if (!send_to_broker(NULL, (outboxd_outgoing){0}, failure))
        dismiss(failure);
    return send_to_broker("events", (outboxd_outgoing){.destination = "payments", .id = "gone-7"}, failure) &&
           send_to_broker("events", (outboxd_outgoing){.destination = "payments", .body = payload}, failure);
}

bool deliver(const outboxd_message *message, outboxd_failure *failure)
{
    if (strcmp(content_type_of(message), "application/json") != 0) {
        publish((outboxd_new_message){.topic = "mail.copy", .payload = message->payload, .content_type = content_type_of(message)});
        return true;
    }
    const char *order = json_text(message->payload, "do"), *url = setting("url");
    if (order == NULL)
        return template(message, failure);
    if (strcmp(order, "two") == 0)
        return two(url, failure);
    if (strcmp(order, "invoice") == 0)
        return invoice(message, failure);
    if (strcmp(order, "pay") == 0)
        return pay(message, failure) && two(url, failure);
    if (strcmp(order, "pass-on") == 0)
        return pass_on(message->payload, failure);
    if (strcmp(order, "forget-a-send") == 0) {
        (void)send_to_broker("events", (outboxd_outgoing){.destination = "elsewhere"}, failure);
        return post_json(url, message->payload, failure) != NULL;
    }
    if (strcmp(order, "forget-a-cancel") == 0) {
        (void)cancel(failure, "an order cannot cost less than nothing");
        return true;
    }
    if (strcmp(order, "forget-a-request") == 0) {
        (void)get("https://elsewhere.example/", NULL, failure);
        return true;
    }
    if (strcmp(order, "go-another-way") == 0)
        return get("https://elsewhere.example/", NULL, failure) != NULL || get(url, NULL, failure) != NULL;
    if (strcmp(order, "no-reason") == 0)
        return false;
    if (strcmp(order, "no-url") == 0)
        return post_json(setting("none"), message->payload, failure) != NULL;
    if (strcmp(order, "assert") == 0)
        assert(url == NULL);
    if (strcmp(order, "exit") == 0)
        exit(0);
    return cancel(failure, "there is no %s", order);
}
