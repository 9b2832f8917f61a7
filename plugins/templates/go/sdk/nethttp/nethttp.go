// Package nethttp lets Go's net/http send through the contract's http. Import it for its effect, and http.Get, http.DefaultClient and
// libraries that use them work:
//
//	import _ "outboxd/nethttp"
package nethttp

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"time"

	"outboxd"
)

// Transport is for a client of one's own: http.Client{Transport: nethttp.Transport{}}.
type Transport struct{}

func init() {
	// It stays what it is, since libraries rely on its type.
	transport := http.DefaultTransport.(*http.Transport)
	// HTTP/2 would register https for itself.
	transport.TLSNextProto = map[string]func(string, *tls.Conn) http.RoundTripper{}
	transport.RegisterProtocol("http", Transport{})
	transport.RegisterProtocol("https", Transport{})
}

// RoundTrip sends one request, with the time that its context leaves.
func (Transport) RoundTrip(request *http.Request) (*http.Response, error) {
	var body []byte
	if request.Body != nil {
		defer request.Body.Close()
		read, err := io.ReadAll(request.Body)
		if err != nil {
			return nil, err
		}
		body = read
	}
	if err := request.Context().Err(); err != nil {
		return nil, err
	}
	var timeout time.Duration
	if deadline, ok := request.Context().Deadline(); ok {
		timeout = max(time.Until(deadline), time.Millisecond)
	}
	var headers []outboxd.Header
	for name, values := range request.Header {
		for _, value := range values {
			headers = append(headers, outboxd.Header{Name: name, Value: value})
		}
	}
	answer, err := outboxd.RequestWithin(timeout, request.Method, request.URL.String(), headers, body)
	if err != nil {
		return nil, err
	}
	response := &http.Response{
		Status:        fmt.Sprintf("%d %s", answer.Status, http.StatusText(answer.Status)),
		StatusCode:    answer.Status,
		Proto:         "HTTP/1.1",
		ProtoMajor:    1,
		ProtoMinor:    1,
		Header:        http.Header{},
		Body:          io.NopCloser(bytes.NewReader(answer.Body)),
		ContentLength: int64(len(answer.Body)),
		Request:       request,
	}
	for _, header := range answer.Headers {
		response.Header.Add(header.Name, header.Value)
	}
	if why := answer.Header("outboxd-cut"); why != "" {
		response.Body = io.NopCloser(io.MultiReader(response.Body, incomplete(why)))
		response.ContentLength = -1
	}
	return response, nil
}

// incomplete is the missing end of a truncated body.
type incomplete string

func (why incomplete) Read([]byte) (int, error) {
	return 0, fmt.Errorf("%w: %s", io.ErrUnexpectedEOF, string(why))
}
