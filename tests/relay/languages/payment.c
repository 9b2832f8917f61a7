#include "outboxd.h"

bool deliver(const outboxd_message *message, outboxd_failure *failure)
{
    plugin_list_u8_t payment;
    if (!saved(&payment)) {
        const outboxd_answer *answer = post_json(textf("%s/payments", setting("api")), message->payload, failure);
        if (answer == NULL)
            return false;
        if (answer->status != 201)
            return retry(failure, -1, "HTTP %d: %s", answer->status, answer->text);
        payment = answer->body;
        save(payment);
    }
    const char *id = json_text(payment, "id");
    outboxd_header shop[] = {{"shop", "eu"}, {0}}, language[] = {{"language", "de"}, {0}};
    outboxd_outgoing event = {.destination = "payments", .body = payment, .key = id, .headers = shop};
    if (!send_to_broker("events", event, failure))
        return false;
    publish((outboxd_new_message){
        .topic = "mail.receipt", .payload = payment, .key = id, .headers = language, .delay_ms = 60000});
    return true;
}
