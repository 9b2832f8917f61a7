package outboxd

import (
	"encoding/json"
	"slices"
	"time"

	"outboxd/exactjson"
	brokers "outboxd/gen/outboxd_plugin_brokers"
	context "outboxd/gen/outboxd_plugin_context"
	outbox "outboxd/gen/outboxd_plugin_outbox"
	wit "outboxd/wit/types"
)

// SendOptions are the optional parts of a message for a broker.
type SendOptions struct {
	// Key chooses Kafka's partition.
	Key string
	// ID is the mark by which a repetition is recognised. The default follows the destination, key and body.
	ID      string
	Headers []Header
}

// SendToBroker sends a message, and returns when the broker has confirmed it. A string and a []byte go as they are, nil is Kafka's
// tombstone, and anything else goes as JSON. The error is a Cancel if the message itself is wrong, else a Retry.
func SendToBroker(broker, destination string, body any, options SendOptions) error {
	requireInHand("sent a message")
	message := brokers.Outgoing{
		Destination: destination,
		Key:         unlessEmpty(options.Key),
		Id:          unlessEmpty(options.ID),
		Headers:     pairs(traced(options.Headers)),
		Body:        wit.None[[]byte](),
	}
	if text, isText := body.(string); isText {
		body = []byte(text)
	}
	if body != nil {
		bytes, err := bytesOf(body)
		if err != nil {
			return Cancel("the body is not valid JSON: %v", err)
		}
		message.Body = wit.Some(bytes)
	}
	if result := brokers.Send(broker, message); result.IsErr() {
		return notSent(result.Err())
	}
	return nil
}

func notSent(err brokers.SendError) error {
	switch err.Tag() {
	case brokers.SendError_Refused:
		return Cancel("refused: %s", err.Refused())
	case brokers.SendError_Denied:
		return Retry(0, "denied: %s", err.Denied())
	case brokers.SendError_Unavailable:
		return Retry(0, "unavailable: %s", err.Unavailable())
	}
	return Retry(0, "unknown: %s", err.Unknown())
}

// PublishOptions are the optional parts of a message for the outbox.
type PublishOptions struct {
	Key     string
	Headers []Header
	// Delay is the wait before the first attempt.
	Delay time.Duration
	// ContentType makes a []byte payload binary, for example "application/x-protobuf". Without it, the bytes must be JSON.
	ContentType string
}

// Publish publishes a message in the transaction that marks this one delivered. The payload goes as JSON; a []byte goes as it is. If
// the message is wrong or not granted, the host ends the attempt here.
func Publish(topic string, payload any, options PublishOptions) error {
	requireInHand("published a message")
	bytes, err := bytesOf(payload)
	if err != nil {
		return Cancel("the payload is not valid JSON: %v", err)
	}
	// The headers may be forwarded from a binary message.
	headers := slices.DeleteFunc(pairs(options.Headers), func(header wit.Tuple2[string, string]) bool {
		return header.F0 == contentTypeHeader
	})
	if options.ContentType != "" && options.ContentType != "application/json" {
		headers = append(headers, wit.Tuple2[string, string]{F0: contentTypeHeader, F1: options.ContentType})
	}
	outbox.Publish(outbox.NewMessage{
		Topic:   topic,
		Key:     unlessEmpty(options.Key),
		Payload: bytes,
		Headers: headers,
		DelayMs: uint64(max(options.Delay.Milliseconds(), 0)),
	})
	return nil
}

// Save keeps value as JSON beside the message, durably, for Saved in a later attempt. A new step begins, with keys of its own.
func Save(value any) error {
	requireInHand("saved a checkpoint")
	checkpoint, err := json.Marshal(value)
	if err != nil {
		return Cancel("the checkpoint is not valid JSON: %v", err)
	}
	context.Save(checkpoint)
	return nil
}

// Saved reads the last checkpoint of this message into value, a pointer. Call it before the first request.
func Saved(value any) (found bool, err error) {
	checkpoint := context.Saved()
	if checkpoint.IsNone() {
		return false, nil
	}
	receive(checkpoint.Some())
	if err := exactjson.Unmarshal(checkpoint.Some(), value); err != nil {
		return true, Retry(0, "the checkpoint has an unexpected format: %v", err)
	}
	return true, nil
}

func bytesOf(value any) ([]byte, error) {
	switch bytes := value.(type) {
	case []byte:
		return bytes, nil
	case json.RawMessage:
		return bytes, nil
	}
	return json.Marshal(value)
}

func unlessEmpty(text string) wit.Option[string] {
	if text == "" {
		return wit.None[string]()
	}
	return wit.Some(text)
}
