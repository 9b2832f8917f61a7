package main

import (
	"encoding/json"

	"outboxd"
)

type Order struct {
	ID    string  `json:"id"`
	Email string  `json:"email"`
	Total float64 `json:"total"`
}

func init() { outboxd.Handle(invoice) }

func invoice(order Order, _ outboxd.Message) error {
	if order.Email == "" {
		return outboxd.Cancel("the order has no email")
	}
	// This key is the same on every attempt of the message.
	key := outboxd.Header{Name: "idempotency-key", Value: outboxd.IdempotencyKey("customer")}
	customer, err := create("/customers", map[string]any{"email": order.Email}, key)
	if err != nil {
		return err
	}
	// Derive the key from the order, so that two messages for one order create only one invoice.
	key.Value = "invoice-" + order.ID
	_, err = create("/invoices", map[string]any{"customer": customer, "total": order.Total}, key)
	return err
}

func create(path string, value any, headers ...outboxd.Header) (string, error) {
	token := outboxd.Header{Name: "authorization", Value: "Bearer " + outboxd.Secret("BILLING_KEY")}
	response, err := outboxd.Post(outboxd.Setting("api")+path, value, append(headers, token)...)
	if err != nil {
		return "", err
	}
	// Some APIs report errors with a 200, so require an ID in the response.
	var created struct{ ID string }
	if response.Status < 300 && json.Unmarshal(response.Body, &created) == nil && created.ID != "" {
		return created.ID, nil
	}
	// The order is invalid, so retrying would not help.
	if response.Status == 422 {
		return "", outboxd.Cancel("HTTP 422: %s", response.Body)
	}
	// Retry everything else, including 429 and a 401 that clears once the token is fixed.
	return "", outboxd.Retry(response.RetryAfter(), "HTTP %d: %s", response.Status, response.Body)
}

func main() {}
