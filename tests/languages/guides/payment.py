from outboxd import Message, idempotency_key, json_of, post, publish, retry, save, saved, send_to_broker, setting


def handle(message: Message) -> None:
    payment = saved()
    if payment is None:
        response = post(setting("api") + "/payments", json_of(message), {"idempotency-key": idempotency_key("payment")})
        if response.status != 201:
            raise retry(f"HTTP {response.status}: {response.text}")
        payment = response.json()
        save(payment)
    send_to_broker("events", "payments", payment, key=payment["id"], headers={"shop": "eu"})
    publish("mail.receipt", payment, key=payment["id"], headers={"language": "de"}, delay="1m")
