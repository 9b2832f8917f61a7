"""A Celery application. mod.rs describes its commands."""

import base64
import json
import os
import sys

import celery
import redis

URL = os.environ["BROKER"]
app = celery.Celery(broker=URL, backend=f"file://{os.getcwd()}")


@app.task(name="shop.ship", bind=True)
def ship(self: celery.Task, order: int, *, express: bool) -> int:
    if order == 0 and self.request.retries == 0:
        raise self.retry(countdown=0)
    with open("ran", "a") as file:
        print(order, file=file)
    return order


def compare(id: str) -> None:
    ship.apply_async([42], {"express": True}, task_id=id)
    theirs, ours = (json.loads(text) for text in redis.from_url(URL).lrange("celery", 0, -1))
    redis.from_url(URL).delete("celery")
    for message in theirs, ours:
        message["body"] = json.loads(base64.b64decode(message["body"]))
        message |= message.pop("headers") | message.pop("properties")
    assert {name for name in ours if ours[name] != theirs[name]} <= {"delivery_tag", "argsrepr", "kwargsrepr"}, (ours, theirs)
    assert {name for name in theirs if name not in ours and theirs[name]} <= {"origin", "reply_to", "timelimit"}, theirs


match sys.argv[1:]:
    case ["work"]:
        app.worker_main(["--quiet", "worker", "--pool=solo", "--without-mingle", "--without-gossip"])
    case ["compare", id]:
        compare(id)
    case ["result", id]:
        assert app.AsyncResult(id).get(timeout=30) == 0
