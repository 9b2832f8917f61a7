// Short functions for the contract; change them as you like. All that they return is freed when the handler returns.
#ifndef OUTBOXD_H
#define OUTBOXD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "gen/plugin.h"

// The build fails if a result is not used: a failure that is not returned would pass for a delivery.
#define OUTBOXD_RESULT __attribute__((warn_unused_result))

typedef exports_outboxd_plugin_handler_message_t outboxd_message;
typedef exports_outboxd_plugin_handler_failure_t outboxd_failure;

// You write this function. It delivers a message and returns true, or returns the false of cancel, retry or a request without an answer.
// True after such a failure counts as false, unless a later request was answered.
bool deliver(const outboxd_message *message, outboxd_failure *failure);

// The content type of a binary payload, or "application/json".
const char *content_type_of(const outboxd_message *message);

// Gives up: the message is dead, with this text as its error. Returns false.
OUTBOXD_RESULT bool cancel(outboxd_failure *failure, const char *format, ...) __attribute__((format(printf, 2, 3)));

// Tries again after after_ms milliseconds, or by the topic's backoff if that is negative. Returns false.
OUTBOXD_RESULT bool retry(outboxd_failure *failure, int64_t after_ms, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

// A value of [settings] in the manifest, or NULL.
const char *setting(const char *name);

// The name of the message's outbox, such as "tenants/acme", or NULL if the relay has a single database.
const char *outbox_name(void);

// Stands for a secret's value in a header: "Bearer " SECRET("API_KEY"). The host fills it in on the way out, if the manifest
// grants it to the request's host.
#define SECRET(name) "{{secret:" name "}}"

typedef struct {
    const char *name, *value;
} outboxd_header;

typedef struct {
    int status;
    // The body, ended by a NUL.
    const char *text;
    // The wait that retry-after asks for, in seconds or until a date, at most a week; else -1.
    int64_t retry_after_ms;
    plugin_list_tuple2_string_string_t headers;
    // The body once more, for json_number and json_string.
    plugin_list_u8_t body;
} outboxd_answer;

// Sends any bytes by any method to an absolute URL. The headers end with {0}; NULL is none. Returns NULL if no answer comes: failure then
// says to try again.
//
// A request gets a default idempotency-key, which follows its method, URL and body. Your own header replaces it.
OUTBOXD_RESULT const outboxd_answer *request(const char *method, const char *url, const outboxd_header *headers,
                                             plugin_list_u8_t body, outboxd_failure *failure);

// The same, with GET and no body.
OUTBOXD_RESULT const outboxd_answer *get(const char *url, const outboxd_header *headers, outboxd_failure *failure);

// The same, for a body that is JSON, with POST and no further headers.
OUTBOXD_RESULT const outboxd_answer *post_json(const char *url, plugin_list_u8_t body, outboxd_failure *failure);

// A message for a broker. All but the destination may be left out.
typedef struct {
    // Kafka's topic, NATS's subject, Redis's stream, or RabbitMQ's queue or exchange/routing-key.
    const char *destination;
    // Without a body the message is Kafka's tombstone.
    plugin_list_u8_t body;
    // Kafka chooses the partition by it.
    const char *key;
    // A repetition is recognised by it. The default follows the destination, key and body.
    const char *id;
    const outboxd_header *headers;
} outboxd_outgoing;

// Sends a message, and returns true when the broker has confirmed it. Else failure says to give up if the message itself is wrong, or to
// try again. The attempt then fails whatever succeeds later, unless the handler calls dismiss.
OUTBOXD_RESULT bool send_to_broker(const char *broker, outboxd_outgoing message, outboxd_failure *failure);

// Drops what failed so far, for a handler that goes another way.
void dismiss(outboxd_failure *failure);

// A message for the outbox. All but the topic and the payload may be left out.
typedef struct {
    const char *topic;
    plugin_list_u8_t payload;
    const char *key;
    const outboxd_header *headers;
    // The wait before the first attempt.
    uint64_t delay_ms;
    // Makes the payload binary, for example "application/x-protobuf". Without it, the payload must be JSON.
    const char *content_type;
} outboxd_new_message;

// Publishes a message in the transaction that marks this one delivered. If it is wrong or not granted, the host ends the attempt here.
void publish(outboxd_new_message message);

// Keeps bytes beside the message, durably, for saved in a later attempt. A new step begins, with keys of its own.
void save(plugin_list_u8_t checkpoint);

// Reads the last checkpoint of this message, or returns false. Call it before the first request.
bool saved(plugin_list_u8_t *checkpoint);

// Text as printf writes it: a string, and the body of a request.
const char *textf(const char *format, ...) __attribute__((format(printf, 1, 2)));
plugin_list_u8_t bodyf(const char *format, ...) __attribute__((format(printf, 1, 2)));

// Reads a member of a JSON object. Returns false if the payload is not valid JSON, or has no such member of that kind. A string comes
// as it is written: escapes stay, so it fits into other JSON. For more than this, put a JSON library
// beside this file.
// json_number also returns false for an integer beyond 2^53. Read such a number with json_digits, which returns it as it is
// written, or NULL.
bool json_number(plugin_list_u8_t json, const char *name, double *number);
const char *json_digits(plugin_list_u8_t json, const char *name);
bool json_string(plugin_list_u8_t json, const char *name, plugin_string_t *string);
// The same as a string of C's, or NULL.
const char *json_text(plugin_list_u8_t json, const char *name);

// Writes a line to the host's log.
void log_line(const char *format, ...) __attribute__((format(printf, 1, 2)));

// Returns a UUID that depends only on the message's ID and name, so it is the same on every attempt. Pass it to an API as the
// idempotency key, with a different name for each operation. The name must not be empty.
const char *idempotency_key(const char *name);

// A random number, and a random UUID of version 4. An idempotency key must be the same on every attempt: use idempotency_key for
// that. rand() differs from message to message too.
uint64_t random_number(void);
const char *random_uuid(void);

#endif
