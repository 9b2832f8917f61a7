// Package outboxd is for writing plugins of outboxd: a function takes a typed payload and answers what became of it. Returning nil
// is success; Cancel gives up, and every other error tries again. Change the package as you like.
package outboxd

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"time"
	_ "time/tzdata" // A plugin has no files to read time zones from.

	"outboxd/exactjson"
	_ "outboxd/gen"
	exported "outboxd/gen/export_outboxd_plugin_handler"
	context "outboxd/gen/outboxd_plugin_context"
	messages "outboxd/gen/outboxd_plugin_messages"
	store "outboxd/gen/wasi_config_store"
	logging "outboxd/gen/wasi_logging_logging"
	wit "outboxd/wit/types"
)

// Message is a published message and the number of this attempt.
type Message = messages.Message

// contentTypeHeader marks a binary payload and holds its content type.
const contentTypeHeader = "outboxd-content-type"

// ContentType returns the content type of a binary payload, or "application/json".
func ContentType(message Message) string {
	for _, header := range message.Headers {
		if header.F0 == contentTypeHeader {
			return header.F1
		}
	}
	return "application/json"
}

type result = wit.Result[wit.Unit, messages.Failure]

type cancelled struct{ reason string }

func (c cancelled) Error() string { return c.reason }

// Cancel is an error that is never tried again: the message is dead, with this text, until a person redrives it.
func Cancel(format string, a ...any) error {
	return cancelled{fmt.Sprintf(format, a...)}
}

type retried struct {
	reason string
	after  time.Duration
}

func (r retried) Error() string { return r.reason }

// Retry is an error after which the message is tried again: after this time, or by the topic's backoff if it is zero.
func Retry(after time.Duration, format string, a ...any) error {
	return retried{fmt.Sprintf(format, a...), after}
}

// Throttled is like Retry, and tells the relay that the target throttled the latest request, which had no effect.
func Throttled(after time.Duration, format string, a ...any) error {
	logging.Log(logging.Level_Debug, "outboxd:throttled", fmt.Sprint(after.Milliseconds()))
	return Retry(after, format, a...)
}

// Handle makes deliver the plugin's handler; call it in init. If a payload has another shape the message is cancelled.
func Handle[T any](deliver func(T, Message) error) {
	HandleRaw(func(message Message) error {
		var payload T
		// Go reads null as any struct, with nothing in it.
		if bytes.Equal(bytes.TrimSpace(message.Payload), []byte("null")) && reflect.TypeFor[T]().Kind() == reflect.Struct {
			return Cancel("the payload is in an unexpected format: it is null")
		}
		if err := exactjson.Unmarshal(message.Payload, &payload); err != nil {
			return Cancel("the payload is in an unexpected format: %v", err)
		}
		return deliver(payload, message)
	})
}

// HandleRaw is like Handle, but does not parse message.Payload. Use it for binary payloads.
func HandleRaw(deliver func(Message) error) {
	exported.Handle = func(message Message) result {
		receive(message.Payload)
		if err := run(func() error { return deliver(message) }); err != nil {
			return failed(err)
		}
		return wit.Ok[wit.Unit, messages.Failure](wit.Unit{})
	}
}

func init() {
	exported.Handle = func(Message) result {
		mistake("the plugin has no handler: call outboxd.Handle in init, since main does not run")
		panic("unreachable")
	}
}

func failed(err error) result {
	reason := err.Error()
	// The package net's own words.
	if strings.Contains(reason, "dial tcp") {
		reason += ` (a plugin has no sockets: import _ "outboxd/nethttp", and use http.DefaultTransport)`
	}
	var gaveUp cancelled
	if errors.As(err, &gaveUp) {
		return wit.Err[wit.Unit](messages.MakeFailureCancel(safe(reason)))
	}
	after := wit.None[uint64]()
	var later retried
	if errors.As(err, &later) && later.after > 0 {
		after = wit.Some(uint64(later.after.Milliseconds()))
	}
	retry := messages.Retry{Reason: safe(reason), AfterMs: after}
	return wit.Err[wit.Unit](messages.MakeFailureRetry(retry))
}

// safe makes any text one that may leave the plugin: the contract's strings are UTF-8, and the host keeps 8 KiB of a reason.
func safe(text string) string {
	if len(text) > 8<<10 {
		text = text[:8<<10]
	}
	return strings.ToValidUTF8(text, "\uFFFD")
}

// Setting is a value of [settings] in the manifest, or an empty text if there is none.
func Setting(name string) string {
	if value := store.Get(name); value.IsOk() {
		return value.Ok().SomeOr("")
	}
	return ""
}

// OutboxName returns the name of the message's outbox, such as "tenants/acme", or "" if the relay has a single database.
func OutboxName() string { return context.Outbox().SomeOr("") }

// Secret stands for a secret's value in a header: "Bearer " + Secret("API_KEY"). The host fills it in on the way out, if the
// manifest grants it to the request's host.
func Secret(name string) string { return "{{secret:" + name + "}}" }

// UUID is a random one, of version 4. An idempotency key must be the same on every attempt: use IdempotencyKey for that.
func UUID() string {
	high, low := rand.Uint64()&^0xf000|0x4000, rand.Uint64()&^(3<<62)|2<<62
	return fmt.Sprintf("%08x-%04x-%04x-%04x-%012x", high>>32, high>>16&0xffff, high&0xffff, low>>48, low&(1<<48-1))
}

// Log writes a line to the host's log.
func Log(format string, a ...any) {
	logging.Log(logging.Level_Info, "", safe(fmt.Sprintf(format, a...)))
}
