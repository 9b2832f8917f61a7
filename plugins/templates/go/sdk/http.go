package outboxd

import (
	"encoding/json"
	"strings"
	"time"

	context "outboxd/gen/outboxd_plugin_context"
	http "outboxd/gen/outboxd_plugin_http"
	"outboxd/retryafter"
	wit "outboxd/wit/types"
)

// Header is a name and a value. Secret(NAME) in the value is filled in by the host if the manifest grants it.
type Header struct{ Name, Value string }

// Answer is a target's answer, whatever its status. Redirects are not followed.
type Answer struct {
	Status  int
	Headers []Header // names in lower case
	Body    []byte
}

// Get asks for an absolute URL.
func Get(url string, headers ...Header) (Answer, error) {
	return Request("GET", url, headers, nil)
}

// Post sends value as JSON.
func Post(url string, value any, headers ...Header) (Answer, error) {
	body, err := json.Marshal(value)
	if err != nil {
		return Answer{}, Cancel("the body is not valid JSON: %v", err)
	}
	return Request("POST", url, withDefault(headers, "content-type", "application/json"), body)
}

// Send is Request with its headers last.
func Send(method, url string, body []byte, headers ...Header) (Answer, error) {
	return Request(method, url, headers, body)
}

// Request sends any bytes by any method to an absolute URL. Its error means that no answer came; returned from the handler it tries
// the message again.
//
// A request gets a default idempotency-key, which follows its method, URL and body. Your own header replaces it.
func Request(method, url string, headers []Header, body []byte) (Answer, error) {
	return RequestWithin(0, method, url, headers, body)
}

// RequestWithin is Request with a time for the whole exchange, unless that is zero. The call's own deadline stands above it.
func RequestWithin(timeout time.Duration, method, url string, headers []Header, body []byte) (Answer, error) {
	requireInHand("sent a request")
	// The relay replaces this placeholder by the request's default key.
	if key := Setting("outboxd:default-key"); key != "" {
		headers = withDefault(headers, "idempotency-key", key)
	}
	headers = traced(headers)
	request := http.Request{Method: method, Url: url, Headers: pairs(headers), Body: body, TimeoutMs: wit.None[uint64]()}
	if timeout > 0 {
		request.TimeoutMs = wit.Some(uint64(max(timeout.Milliseconds(), 1)))
	}
	result := http.Send(request)
	if result.IsErr() {
		return Answer{}, Retry(0, "%s", noAnswer(result.Err()))
	}
	came := result.Ok()
	receive(came.Body)
	answer := Answer{Status: int(came.Status), Body: came.Body}
	for _, header := range came.Headers {
		answer.Headers = append(answer.Headers, Header{header.F0, header.F1})
	}
	return answer, nil
}

// pairs are headers as the contract takes them.
func pairs(headers []Header) (all []wit.Tuple2[string, string]) {
	for _, header := range headers {
		all = append(all, wit.Tuple2[string, string]{F0: header.Name, F1: header.Value})
	}
	return all
}

// traced adds the trace context, if there is one.
func traced(headers []Header) []Header {
	if parent := context.Traceparent(); parent.IsSome() {
		return withDefault(headers, "traceparent", parent.Some())
	}
	return headers
}

// withDefault adds a header unless there is one of its name. It leaves the caller's slice alone.
func withDefault(headers []Header, name, value string) []Header {
	for _, header := range headers {
		if strings.EqualFold(header.Name, name) {
			return headers
		}
	}
	return append(headers[:len(headers):len(headers)], Header{name, value})
}

// Header returns the first header with this name, in any letter case, or "".
func (a Answer) Header(name string) string {
	for _, header := range a.Headers {
		if strings.EqualFold(header.Name, name) {
			return header.Value
		}
	}
	return ""
}

// RetryAfter is the wait that the answer's retry-after asks for, in seconds or until a date: at most a week, else zero.
func (a Answer) RetryAfter() time.Duration {
	return retryafter.Wait(a.Header("retry-after"), a.Header("date"), time.Now())
}

func noAnswer(err http.HttpError) string {
	switch err.Tag() {
	case http.HttpError_Denied:
		return "denied: " + err.Denied()
	case http.HttpError_Dns:
		return "no response: the host's name could not be resolved"
	case http.HttpError_Connect:
		return "no response: connection refused or unreachable"
	case http.HttpError_Tls:
		return "no response: the TLS handshake failed"
	case http.HttpError_Timeout:
		return "the request timed out"
	case http.HttpError_TooLarge:
		return "the response was too large"
	}
	return "invalid response: " + err.Protocol()
}
