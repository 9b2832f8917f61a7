#include "outboxd.h"

bool deliver(const outboxd_message *message, outboxd_failure *failure)
{
    plugin_list_u8_t payment;
    if (!saved(&payment)) {
        outboxd_header headers[] = {{"content-type", "application/json"}, {"idempotency-key", idempotency_key("payment")}, {0}};
        const outboxd_answer *response =
            request("POST", textf("%s/payments", setting("api")), headers, message->payload, failure);
        if (response == NULL)
            return false;
        if (response->status != 201)
            return retry(failure, -1, "HTTP %d: %s", response->status, response->text);
        payment = response->body;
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
