package main

import "outboxd"

type Order struct {
	ID    uint64  `json:"id"`
	Total float64 `json:"total"`
}

func init() { outboxd.Handle(deliver) }

func deliver(order Order, _ outboxd.Message) error {
	if order.ID == 0 {
		return outboxd.Cancel("the payload is not an order: it has no id")
	}
	if order.Total < 0 {
		return outboxd.Cancel("an order cannot cost less than nothing")
	}
	key := outboxd.Header{Name: "idempotency-key", Value: outboxd.IdempotencyKey("order")}
	response, err := outboxd.Post(outboxd.Setting("url"), order, key)
	switch {
	case err != nil:
		return err
	case response.Status < 300:
		return nil
	case response.Status == 400 || response.Status == 422:
		// Cancel only if the target rejects this order. Other errors, such as a 401, can clear.
		return outboxd.Cancel("HTTP %d: %s", response.Status, response.Body)
	}
	// Retry after the target's Retry-After delay, or with the default backoff.
	return outboxd.Retry(response.RetryAfter(), "HTTP %d", response.Status)
}

func main() {}
