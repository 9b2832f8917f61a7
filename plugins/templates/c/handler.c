#include "outboxd.h"

bool deliver(const outboxd_message *message, outboxd_failure *failure)
{
    double total;
    if (!json_number(message->payload, "total", &total))
        return cancel(failure, "the payload is in an unexpected format: it has no number \"total\"");
    if (total < 0)
        return cancel(failure, "an order cannot cost less than nothing");

    outboxd_header headers[] = {{"content-type", "application/json"}, {"idempotency-key", idempotency_key("order")}, {0}};
    const outboxd_answer *response = request("POST", setting("url"), headers, message->payload, failure);
    if (response == NULL)
        return false;
    if (response->status < 300)
        return true;
    // Cancel only if the target rejects this order. Other errors, such as a 401, can clear.
    if (response->status == 400 || response->status == 422)
        return cancel(failure, "HTTP %d: %s", response->status, response->text);
    // Retry after the target's Retry-After delay, or with the default backoff.
    return retry(failure, response->retry_after_ms, "HTTP %d", response->status);
}
