// Requests to the hosts in the manifest's [grants], one answer each.
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "call.h"

static const char *no_answer(const outboxd_plugin_http_http_error_t *error)
{
    switch (error->tag) {
    case OUTBOXD_PLUGIN_HTTP_HTTP_ERROR_DENIED:
        return own_text(error->val.denied.ptr, error->val.denied.len);
    case OUTBOXD_PLUGIN_HTTP_HTTP_ERROR_DNS:
        return "the host's name could not be resolved";
    case OUTBOXD_PLUGIN_HTTP_HTTP_ERROR_CONNECT:
        return "connection refused or unreachable";
    case OUTBOXD_PLUGIN_HTTP_HTTP_ERROR_TLS:
        return "the TLS handshake failed";
    case OUTBOXD_PLUGIN_HTTP_HTTP_ERROR_TIMEOUT:
        return "not in time";
    case OUTBOXD_PLUGIN_HTTP_HTTP_ERROR_TOO_LARGE:
        return "it was too large";
    default:
        return own_text(error->val.protocol.ptr, error->val.protocol.len);
    }
}

// The first header of this name, in lower case, or an empty text.
static const char *header(plugin_list_tuple2_string_string_t headers, const char *name)
{
    for (size_t i = 0; i < headers.len; i++) {
        plugin_string_t known = headers.ptr[i].f0, value = headers.ptr[i].f1;
        if (known.len == strlen(name) && memcmp(known.ptr, name, known.len) == 0)
            return textf("%.*s", (int)value.len, (const char *)value.ptr);
    }
    return "";
}

// Reads any of the three forms of a date in HTTP.
static bool date(const char *text, time_t *seconds)
{
    static const char *const forms[] = {"%a, %d %b %Y %H:%M:%S GMT", "%a, %d-%b-%y %H:%M:%S GMT", "%a %b %d %H:%M:%S %Y"};
    for (size_t i = 0; i < sizeof forms / sizeof *forms; i++) {
        struct tm parts = {0};
        const char *end = strptime(text, forms[i], &parts);
        if (end != NULL && *end == 0) {
            *seconds = timegm(&parts);
            return true;
        }
    }
    return false;
}

// The wait that retry-after asks for, or -1. A date counts from the answer's own date, so that a clock that is off does no harm. At
// most a week: a longer one is no time to wait.
static int64_t retry_after_ms(plugin_list_tuple2_string_string_t headers)
{
    const char *said = header(headers, "retry-after");
    char *end;
    long long seconds = strtoll(said, &end, 10);
    if (*said < '0' || *said > '9' || *end != 0) {
        time_t until, now;
        if (!date(said, &until))
            return -1;
        if (!date(header(headers, "date"), &now))
            now = time(NULL);
        seconds = until > now ? until - now : 0;
    }
    return seconds <= 7 * 24 * 60 * 60 ? seconds * 1000 : -1;
}

// Adds a header unless there is one of its name. There is room.
static void add_default(plugin_list_tuple2_string_string_t *headers, const char *name, const char *value)
{
    for (size_t i = 0; i < headers->len; i++) {
        plugin_string_t known = headers->ptr[i].f0;
        if (known.len == strlen(name) && strncasecmp((const char *)known.ptr, name, known.len) == 0)
            return;
    }
    headers->ptr[headers->len++] = (plugin_tuple2_string_string_t){borrowed(name), borrowed(value)};
}

plugin_list_tuple2_string_string_t pairs(const outboxd_header *given)
{
    size_t count = 0;
    while (given != NULL && given[count].name != NULL)
        count++;
    plugin_list_tuple2_string_string_t headers = {own(malloc((count + 2) * sizeof *headers.ptr)), count};
    for (size_t i = 0; i < count; i++)
        headers.ptr[i] = (plugin_tuple2_string_string_t){borrowed(given[i].name), borrowed(given[i].value)};
    return headers;
}

plugin_list_tuple2_string_string_t traced(const outboxd_header *given)
{
    plugin_list_tuple2_string_string_t headers = pairs(given);
    plugin_string_t parent;
    if (outboxd_plugin_context_traceparent(&parent))
        add_default(&headers, "traceparent", own_text(parent.ptr, parent.len));
    return headers;
}

// Owns all that the host has sent.
static const outboxd_answer *own_answer(outboxd_plugin_http_response_t response)
{
    for (size_t i = 0; i < response.headers.len; i++) {
        plugin_string_t strings[2] = {response.headers.ptr[i].f0, response.headers.ptr[i].f1};
        for (int part = 0; part < 2; part++)
            if (strings[part].len > 0)
                own(strings[part].ptr);
    }
    if (response.headers.len > 0)
        own(response.headers.ptr);
    const char *text = own_text(response.body.ptr, response.body.len);
    outboxd_answer *answer = own(malloc(sizeof *answer));
    *answer = (outboxd_answer){
        .status = response.status,
        .text = text,
        .retry_after_ms = retry_after_ms(response.headers),
        .headers = response.headers,
        .body = {(uint8_t *)text, response.body.len},
    };
    return answer;
}

const outboxd_answer *request(const char *method, const char *url, const outboxd_header *headers, plugin_list_u8_t body,
                              outboxd_failure *failure)
{
    if (url == NULL) {
        (void)!retry(failure, -1, "there is no URL; is it in [settings] of the manifest?");
        return NULL;
    }
    outboxd_plugin_http_request_t request = {
        .method = borrowed(method), .url = borrowed(url), .headers = traced(headers), .body = body};
    // The relay replaces this placeholder by the request's default key.
    const char *key = setting("outboxd:default-key");
    if (key != NULL)
        add_default(&request.headers, "idempotency-key", key);
    outboxd_plugin_http_response_t response;
    outboxd_plugin_http_http_error_t error;
    if (!outboxd_plugin_http_send(&request, &response, &error)) {
        (void)!retry(failure, -1, "no response: %s", no_answer(&error));
        return NULL;
    }
    went_on(failure);
    return own_answer(response);
}

const outboxd_answer *get(const char *url, const outboxd_header *headers, outboxd_failure *failure)
{
    return request("GET", url, headers, (plugin_list_u8_t){0}, failure);
}

const outboxd_answer *post_json(const char *url, plugin_list_u8_t body, outboxd_failure *failure)
{
    return request("POST", url, (outboxd_header[]){{"content-type", "application/json"}, {0}}, body, failure);
}
