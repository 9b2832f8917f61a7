package main

import (
	"encoding/json"
	"time"

	"outboxd"
)

type Payment struct {
	ID string `json:"id"`
}

func pay(order json.RawMessage, _ outboxd.Message) error {
	var payment Payment
	found, err := outboxd.Saved(&payment)
	if err != nil {
		return err
	}
	if !found {
		key := outboxd.Header{Name: "idempotency-key", Value: outboxd.IdempotencyKey("payment")}
		response, err := outboxd.Post(outboxd.Setting("api")+"/payments", order, key)
		if err != nil {
			return err
		}
		if response.Status != 201 || json.Unmarshal(response.Body, &payment) != nil {
			return outboxd.Retry(0, "HTTP %d: %s", response.Status, response.Body)
		}
		if err := outboxd.Save(payment); err != nil {
			return err
		}
	}
	event := outboxd.SendOptions{Key: payment.ID, Headers: []outboxd.Header{{Name: "shop", Value: "eu"}}}
	if err := outboxd.SendToBroker("events", "payments", payment, event); err != nil {
		return err
	}
	return outboxd.Publish("mail.receipt", payment, outboxd.PublishOptions{
		Key:     payment.ID,
		Headers: []outboxd.Header{{Name: "language", Value: "de"}},
		Delay:   time.Minute,
	})
}
