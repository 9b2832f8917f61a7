// Does what its message says: sends two requests, or makes a mistake that must not pass for a delivery. Without a word it is the
// template's handler.
package main

import (
	cryptorand "crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand"
	"net"
	"net/http"
	"os"
	"time"

	"orders-plugin/bare"
	_ "orders-plugin/template"
	"outboxd"
	exported "outboxd/gen/export_outboxd_plugin_handler"
	_ "outboxd/nethttp"
)

// The handler of package template, which is read before an init of this package sets another.
var template = exported.Handle

func init() {
	outboxd.Handle(deliver)
	does := exported.Handle
	outboxd.HandleRaw(func(message outboxd.Message) error {
		return outboxd.Publish("mail.copy", message.Payload, outboxd.PublishOptions{ContentType: outboxd.ContentType(message)})
	})
	exported.Handle = oneOf(template, does, exported.Handle)
}

func oneOf[R any](template, does, binary func(outboxd.Message) R) func(outboxd.Message) R {
	return func(message outboxd.Message) R {
		if outboxd.ContentType(message) != "application/json" {
			return binary(message)
		}
		if word(message.Payload) == "" {
			return template(message)
		}
		return does(message)
	}
}

func word(payload []byte) string {
	var order struct{ Do string }
	_ = json.Unmarshal(payload, &order)
	return order.Do
}

func deliver(payload json.RawMessage, message outboxd.Message) error {
	url := outboxd.Setting("url")
	switch do := word(payload); do {
	case "two":
		return two(url)
	case "invoice":
		var order Order
		if err := json.Unmarshal(payload, &order); err != nil {
			return err
		}
		return invoice(order, message)
	case "pay":
		if err := pay(payload, message); err != nil {
			return err
		}
		return two(url)
	case "pass-on":
		return errors.Join(
			outboxd.SendToBroker("events", "payments", nil, outboxd.SendOptions{ID: "gone-7"}),
			outboxd.SendToBroker("events", "payments", message.Payload, outboxd.SendOptions{}),
			outboxd.Publish("mail.copy", payload, outboxd.PublishOptions{}),
		)
	case "forget-a-send":
		go outboxd.SendToBroker("events", "payments", "text", outboxd.SendOptions{})
	case "net-http":
		client := http.Client{Timeout: 5 * time.Second}
		// A client with a time limit has a goroutine of its own until the body is closed, which is forgotten here.
		_, err := client.Get(url)
		return err
	case "elsewhere":
		_, err := http.Get("https://elsewhere.example/")
		return err
	case "dial":
		client := http.Client{Transport: &http.Transport{DialContext: (&net.Dialer{}).DialContext}}
		_, err := client.Get(url)
		return err
	case "forget-a-request":
		go outboxd.Get(url)
	case "forget-a-sleeper":
		go time.Sleep(time.Second)
	case "wait":
		done := make(chan error)
		go func() {
			_, err := outboxd.Get(url)
			done <- err
		}()
		return <-done
	case "panic":
		var orders []string
		fmt.Println(orders[len(payload)])
	case "exit":
		os.Exit(0)
	case "unregistered":
		bare.Handle(message)
	default:
		return outboxd.Cancel("there is no %q", do)
	}
	return nil
}

func two(url string) error {
	for range 2 {
		random := []string{outboxd.UUID(), fmt.Sprint(rand.Int63()), cryptorand.Text()}
		response, err := outboxd.Post(url, map[string]any{"random": random})
		if err != nil {
			return err
		}
		if response.Status != 200 {
			return outboxd.Retry(0, "HTTP %d", response.Status)
		}
	}
	return nil
}
