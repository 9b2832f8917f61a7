// The message in hand, for all files of this SDK.
#ifndef CALL_H
#define CALL_H

#include "outboxd.h"

// Memory that is freed when the handler returns.
void *own(void *memory);

// A string of the host's as one of C's. An empty one brings no memory with it.
const char *own_text(uint8_t *bytes, size_t length);

plugin_string_t borrowed(const char *text);

// Headers as the contract takes them, with room for two more.
plugin_list_tuple2_string_string_t pairs(const outboxd_header *given);

// The same with the trace context, if there is one.
plugin_list_tuple2_string_string_t traced(const outboxd_header *given);

// Keeps the failure until the handler dismisses it, whatever succeeds later.
void keep_failure(void);

// Forgets what failed so far, unless it is kept: the handler went on, and a request was answered.
void went_on(outboxd_failure *failure);

#endif
