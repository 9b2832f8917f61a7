// Package main is an outboxd plugin: it indexes each message's payload as a document of Elasticsearch or OpenSearch.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"time"

	"outboxd"
)

func init() { outboxd.Handle(deliver) }

// timeFields has the field of time that a data stream asked for, by its name. An instance remembers it for the next messages.
var timeFields = map[string]string{}

func deliver(document json.RawMessage, message outboxd.Message) error {
	var fields map[string]json.RawMessage
	if json.Unmarshal(document, &fields) != nil || fields == nil {
		return outboxd.Cancel("the payload is not a JSON object")
	}
	server := strings.TrimSuffix(outboxd.Setting("url"), "/")
	if server == "" {
		return outboxd.Retry(0, "the manifest has no \"url\" in [settings]")
	}
	index := outboxd.Setting("index")
	if index == "" {
		// Names of indices have no capitals.
		index = strings.ToLower(message.Topic)
	}
	// The document has the message's id, so a message that comes again finds it there.
	target := server + "/" + url.PathEscape(index) + "/_create/" + url.PathEscape(message.Id)

	response, err := create(target, document, fields, timeFields[index], message)
	if err != nil {
		return err
	}
	if field := missingTime(response); field != "" && fields[field] == nil && timeFields[index] == "" {
		timeFields[index] = field
		if response, err = create(target, document, fields, field, message); err != nil {
			return err
		}
	}
	return judge(response)
}

// create sends the document, with the message's time in timeField if that has a name and the document lacks it.
func create(target string, document []byte, fields map[string]json.RawMessage, timeField string, message outboxd.Message) (outboxd.Answer, error) {
	if timeField != "" && fields[timeField] == nil {
		document = withTime(document, timeField, time.UnixMilli(int64(message.CreatedAtMs)), len(fields) == 0)
	}
	headers := []outboxd.Header{{Name: "content-type", Value: "application/json"}}
	if authorization := outboxd.Setting("authorization"); authorization != "" {
		headers = append(headers, outboxd.Header{Name: "authorization", Value: authorization})
	}
	return outboxd.Send("PUT", target, document, headers...)
}

// withTime adds a field before the others, whose text stays as it is: numbers keep all their digits.
func withTime(document []byte, field string, at time.Time, isEmpty bool) []byte {
	rest := bytes.TrimPrefix(bytes.TrimSpace(document), []byte("{"))
	comma := ","
	if isEmpty {
		comma = ""
	}
	return append(fmt.Appendf(nil, "{%q:%q%s", field, at.UTC().Format("2006-01-02T15:04:05.000Z"), comma), rest...)
}

// said holds the fields of a response's body.
type said struct {
	Status int
	Result string
	Error  struct{ Type, Reason string }
	// A data stream may keep documents that do not fit, apart from the others, and respond 201.
	FailureStore string `json:"failure_store"`
}

func read(response outboxd.Answer) said {
	var read said
	if json.Unmarshal(response.Body, &read) != nil {
		return said{Status: response.Status}
	}
	// An error may come with a status of success, as by way of a proxy.
	read.Status = max(read.Status, response.Status)
	return read
}

// The words of Elasticsearch, and those of OpenSearch, whose field may have another name.
var timeIsMissing = regexp.MustCompile(`timestamp field (?:\[([^\]]+)\] is missing|'([^']+)' of date type)`)

// missingTime is the field that a data stream lacks in the document, or nothing.
func missingTime(response outboxd.Answer) string {
	if read(response).FailureStore == "used" {
		return "@timestamp"
	}
	if found := timeIsMissing.FindSubmatch(response.Body); found != nil {
		return string(found[1]) + string(found[2])
	}
	return ""
}

func judge(response outboxd.Answer) error {
	said := read(response)
	switch {
	case said.FailureStore == "used":
		return outboxd.Cancel("the document does not fit the data stream, which has put it into its failure store: %s", response.Body)
	// "noop" means that an ingest pipeline dropped the document on purpose.
	case said.Status < 300 && (said.Result == "created" || said.Result == "noop"):
		return nil
	case said.Status < 300:
		return outboxd.Retry(0, "Elasticsearch responded %d without confirming the document: %s", said.Status, response.Body)
	case said.Status == 409 && said.Error.Type == "version_conflict_engine_exception":
		return nil
	// The relay sees only the status line, which a proxy may have changed.
	case said.Status == 429 && response.Status != 429:
		return outboxd.Throttled(response.RetryAfter(), "Elasticsearch responded with %d: %s", said.Status, response.Body)
	case bytes.Contains(response.Body, []byte("_id must be unset")):
		return outboxd.Retry(0, "a time series index rejects the message's ID, which prevents duplicates; use another kind of index")
	case said.Status == 413, said.Status == 400 && isOfTheDocument(said.Error.Type, said.Error.Reason):
		return outboxd.Cancel("Elasticsearch responded with %d: %s", said.Status, response.Body)
	}
	// An index can be made, a key corrected, a cluster healed.
	return outboxd.Retry(response.RetryAfter(), "Elasticsearch responded with %d: %s", said.Status, response.Body)
}

// isOfTheDocument says whether a refusal is of the document itself, which no later try would change.
func isOfTheDocument(kind, reason string) bool {
	switch kind {
	case "document_parsing_exception", "strict_dynamic_mapping_exception", "x_content_parse_exception", "not_x_content_exception":
		return true
	// Elasticsearch before 8, and OpenSearch, say it of documents and of an index's own mapping.
	case "mapper_parsing_exception":
		return !strings.HasPrefix(reason, "Failed to parse mapping") && !strings.HasPrefix(reason, "No handler for type")
	case "illegal_argument_exception":
		return strings.Contains(reason, "immense term")
	}
	return false
}

func main() {}
