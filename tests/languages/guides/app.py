"""Does what its message says: sends two requests, or makes a mistake that must not pass for a delivery.

Without a word it is the template's handler.
"""

import asyncio
import json
import os
import random
import secrets
import urllib.request
import uuid
from collections.abc import Callable

import runtime
from payment import handle as payment
from rows import handle_batch as handle_batch
from template import handle as template

import outboxd
from invoice import handle as invoice
from outboxd import Message, cancel, json_of, retry, setting

ELSEWHERE = "https://elsewhere.example/"


async def handle(message: Message) -> object:
    if message.content_type != "application/json":
        return outboxd.publish("mail.copy", message.payload, content_type=message.content_type)
    order = json_of(message)
    if not isinstance(order, dict) or "do" not in order:
        return template(message)
    work = WORKS.get(order["do"])
    if work is None:
        raise cancel(f"there is no {order['do']}")
    returned = work(message)
    return await returned if asyncio.iscoroutine(returned) else returned


async def two(_: object = None) -> None:
    data = json.dumps({"random": numbers()}).encode()
    with urllib.request.urlopen(urllib.request.Request(setting("url"), data, method="POST")) as response:
        assert response.status == 200
    await asyncio.sleep(0.001)
    response = outboxd.post(setting("url"), {"random": numbers()})
    if response.status != 200:
        raise retry(f"HTTP {response.status}")


async def pay(message: Message) -> None:
    payment(message)
    await two()


def pass_on(message: Message) -> None:
    outboxd.send_to_broker("events", "payments", None, id="gone-7")
    outboxd.send_to_broker("events", "payments", message.payload)
    outboxd.publish("mail.copy", message.payload)


def numbers() -> list[object]:
    return [random.random(), str(uuid.uuid4()), secrets.token_hex()]


async def wait_for_ever(_: object) -> None:
    await asyncio.get_running_loop().create_future()


async def late() -> None:
    await asyncio.sleep(0.01)
    raise LookupError("too late")


async def fail_after_the_answer(_: object) -> None:
    asyncio.create_task(late())


def fail_by_itself(_: object) -> None:
    {}["total"]


def wrap_an_error(_: object) -> None:
    try:
        outboxd.get(ELSEWHERE)
    except Exception as cause:
        raise RuntimeError("billing is down") from cause


def ask_elsewhere(_: object) -> None:
    urllib.request.urlopen(ELSEWHERE)


def forget_an_await(_: object) -> None:
    two()  # pyright: ignore[reportUnusedCoroutine]


def forget_a_raise(_: object) -> None:
    retry("down")


def loop_for_ever(_: object) -> None:
    while True:
        pass


def leave(_: object) -> None:
    raise SystemExit(0)


WORKS: dict[str, Callable[[Message], object]] = {
    "two": two,
    "invoice": invoice,
    "pay": pay,
    "pass-on": pass_on,
    "return-a-cancel": lambda _: cancel("no order"),
    "return-a-retry": lambda _: retry("not now", "10ms"),
    "return-an-error": lambda _: ValueError("no order"),
    "return-a-value": lambda _: {"ok": True},
    "wait-for-ever": wait_for_ever,
    "fail-after-the-answer": fail_after_the_answer,
    "fail-by-itself": fail_by_itself,
    "wrap-an-error": wrap_an_error,
    "ask-elsewhere": ask_elsewhere,
    "forget-an-await": forget_an_await,
    "forget-a-raise": forget_a_raise,
    "loop-for-ever": loop_for_ever,
    "read-the-environment": lambda _: cancel(os.environ["api"] == setting("api") and "BILLING_KEY" in os.environ),
    "exit": leave,
    "sign-a-token": runtime.sign_a_token,
    "lose-a-thread": runtime.lose_a_thread,
    "sign-with-a-placeholder": runtime.sign_with_a_placeholder,
    "use-the-runtime": runtime.check,
}
