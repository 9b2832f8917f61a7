#include "outboxd.h"

static bool create(const char *path, outboxd_header key, plugin_list_u8_t body, const char **id, outboxd_failure *failure)
{
    // A header without a name ends the list.
    outboxd_header headers[] = {
        {"authorization", "Bearer " SECRET("BILLING_KEY")}, {"content-type", "application/json"}, key, {0}};
    const outboxd_answer *response = request("POST", textf("%s%s", setting("api"), path), headers, body, failure);
    if (response == NULL)
        return false;
    // Some APIs report errors with a 200, so require an ID in the response.
    if (response->status < 300 && (*id = json_text(response->body, "id")) != NULL)
        return true;
    // The order is invalid, so retrying would not help.
    if (response->status == 422)
        return cancel(failure, "HTTP 422: %s", response->text);
    // Retry everything else, including 429 and a 401 that clears once the token is fixed.
    return retry(failure, response->retry_after_ms, "HTTP %d: %s", response->status, response->text);
}

bool deliver(const outboxd_message *message, outboxd_failure *failure)
{
    const char *order = json_text(message->payload, "id"), *email = json_text(message->payload, "email");
    const char *customer, *invoice;
    double total;
    if (order == NULL || email == NULL || !json_number(message->payload, "total", &total))
        return cancel(failure, "the payload is not an order");

    plugin_list_u8_t body = bodyf("{\"email\": \"%s\"}", email);
    // This key is the same on every attempt of the message.
    outboxd_header key = {"idempotency-key", idempotency_key("customer")};
    if (!create("/customers", key, body, &customer, failure))
        return false;
    // Derive the key from the order, so that two messages for one order create only one invoice.
    key.value = textf("invoice-%s", order);
    body = bodyf("{\"customer\": \"%s\", \"total\": %.2f}", customer, total);
    return create("/invoices", key, body, &invoice, failure);
}
