"""Reads its message as JSON and succeeds."""

import json

from componentize_py_types import Err
from wit.exports.outboxd import plugin_v1 as exports
from wit.imports.outboxd.plugin_v1.messages import Failure_Cancel, Message


@exports.handler.guest
class Handler(exports.Handler):
    def handle(self, m: Message) -> None:
        if json.loads(m.payload)["do"] != "succeed":
            raise Err(Failure_Cancel("no such message was sent"))
