#include "outboxd.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "call.h"

// Memory that is freed when the handler returns.
typedef struct owned {
    struct owned *next;
    void *memory;
} owned;

static owned *all_owned;

// The handler's own failure.
static outboxd_failure *handed;
static bool is_failure_kept;

// A failure's tag before anything failed.
#define NOTHING_FAILED 0xFF

void *own(void *memory)
{
    owned *entry = malloc(sizeof *entry);
    if (entry == NULL || memory == NULL)
        abort();
    *entry = (owned){all_owned, memory};
    all_owned = entry;
    return memory;
}

const char *own_text(uint8_t *bytes, size_t length)
{
    char *text = own(malloc(length + 1));
    if (length > 0) {
        memcpy(text, bytes, length);
        free(bytes);
    }
    text[length] = 0;
    return text;
}

plugin_string_t borrowed(const char *text)
{
    plugin_string_t string;
    plugin_string_set(&string, text);
    return string;
}

static void forget(outboxd_failure *failure)
{
    if (failure == handed && failure->tag != NOTHING_FAILED) {
        exports_outboxd_plugin_handler_failure_free(failure);
        failure->tag = NOTHING_FAILED;
    }
}

void keep_failure(void)
{
    is_failure_kept = true;
}

void went_on(outboxd_failure *failure)
{
    if (!is_failure_kept)
        forget(failure);
}

void dismiss(outboxd_failure *failure)
{
    is_failure_kept = false;
    forget(failure);
}

// rand() begins with the same number in every instance, unless it is told another one.
static void seed(void)
{
    static bool seeded;
    if (!seeded)
        srand((unsigned)random_number());
    seeded = true;
}

bool exports_outboxd_plugin_handler_handle(outboxd_message *message, outboxd_failure *failure)
{
    seed();
    is_failure_kept = false;
    handed = failure;
    failure->tag = NOTHING_FAILED;
    bool delivered = deliver(message, failure);
    exports_outboxd_plugin_handler_message_free(message);
    while (all_owned != NULL) {
        owned *entry = all_owned;
        all_owned = entry->next;
        free(entry->memory);
        free(entry);
    }
    if (failure->tag != NOTHING_FAILED)
        return false;
    if (!delivered) {
        fputs("deliver returned false, but nothing says why: return what retry or cancel returns\n", stderr);
        abort();
    }
    return true;
}

// The number of bytes of the UTF-8 character at `at`, or 0 if there is none. A NUL ends the text, and every check.
static size_t character(const unsigned char *at)
{
    size_t length = at[0] < 0x80 ? 1 : at[0] < 0xC2 ? 0 : at[0] < 0xE0 ? 2 : at[0] < 0xF0 ? 3 : at[0] < 0xF5 ? 4 : 0;
    // The second byte shows a character that is longer than it need be, a surrogate, or beyond the last one.
    unsigned char least = at[0] == 0xE0 ? 0xA0 : at[0] == 0xF0 ? 0x90 : 0x80;
    unsigned char most = at[0] == 0xED ? 0x9F : at[0] == 0xF4 ? 0x8F : 0xBF;
    for (size_t i = 1; i < length; i++) {
        if (at[i] < least || at[i] > most)
            return 0;
        least = 0x80;
        most = 0xBF;
    }
    return length;
}

// The contract's strings are UTF-8, and a target may answer anything: a '?' for each byte that is none.
static void only_utf8(char *text)
{
    while (*text != 0) {
        size_t length = character((const unsigned char *)text);
        if (length == 0)
            *text = '?';
        text += length > 0 ? length : 1;
    }
}

// At most 4 KiB of a text, for the host.
static void print(plugin_string_t *said, const char *format, va_list values)
{
    char text[4096];
    vsnprintf(text, sizeof text, format, values);
    only_utf8(text);
    plugin_string_dup(said, text);
}

bool cancel(outboxd_failure *failure, const char *format, ...)
{
    va_list values;
    va_start(values, format);
    forget(failure);
    failure->tag = OUTBOXD_PLUGIN_MESSAGES_FAILURE_CANCEL;
    print(&failure->val.cancel, format, values);
    va_end(values);
    return false;
}

bool retry(outboxd_failure *failure, int64_t after_ms, const char *format, ...)
{
    va_list values;
    va_start(values, format);
    forget(failure);
    failure->tag = OUTBOXD_PLUGIN_MESSAGES_FAILURE_RETRY;
    failure->val.retry.after_ms = (plugin_option_u64_t){.is_some = after_ms >= 0, .val = (uint64_t)after_ms};
    print(&failure->val.retry.reason, format, values);
    va_end(values);
    return false;
}

void log_line(const char *format, ...)
{
    va_list values;
    plugin_string_t line, context = borrowed("");
    va_start(values, format);
    print(&line, format, values);
    va_end(values);
    wasi_logging_logging_log(WASI_LOGGING_LOGGING_LEVEL_INFO, &context, &line);
    plugin_string_free(&line);
}

const char *setting(const char *name)
{
    plugin_string_t key = borrowed(name);
    plugin_option_string_t value;
    wasi_config_store_error_t error;
    if (!wasi_config_store_get(&key, &value, &error) || !value.is_some)
        return NULL;
    return own_text(value.val.ptr, value.val.len);
}

const char *outbox_name(void)
{
    plugin_string_t name;
    return outboxd_plugin_context_outbox(&name) ? own_text(name.ptr, name.len) : NULL;
}

static char *printed(const char *format, va_list values)
{
    char *text;
    if (vasprintf(&text, format, values) < 0)
        abort();
    return own(text);
}

const char *textf(const char *format, ...)
{
    va_list values;
    va_start(values, format);
    char *text = printed(format, values);
    va_end(values);
    return text;
}

plugin_list_u8_t bodyf(const char *format, ...)
{
    va_list values;
    va_start(values, format);
    char *text = printed(format, values);
    va_end(values);
    return (plugin_list_u8_t){(uint8_t *)text, strlen(text)};
}

uint64_t random_number(void)
{
    uint64_t number;
    if (getentropy(&number, sizeof number) != 0)
        abort();
    return number;
}

const char *random_uuid(void)
{
    uint64_t high = random_number(), low = random_number();
    return textf("%08x-%04x-4%03x-%04x-%012llx", (unsigned)(high >> 32), (unsigned)(high >> 16 & 0xFFFF),
                 (unsigned)(high & 0xFFF), (unsigned)((low >> 48 & 0x3FFF) | 0x8000), low & 0xFFFFFFFFFFFF);
}
