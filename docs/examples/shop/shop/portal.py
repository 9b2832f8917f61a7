"""Sends a customer to the portal in which they manage their webhooks."""

import time

import jwt
from flask import Blueprint, redirect
from flask.typing import ResponseReturnValue

from .orders import CUSTOMER


def portal_links(url: str, key: str) -> Blueprint:
    links = Blueprint("portal", __name__)

    @links.get("/webhooks")
    def open_portal() -> ResponseReturnValue:
        claims = {"sub": CUSTOMER, "aud": url, "exp": int(time.time()) + 1800, "scope": "write"}
        return redirect(f"{url}/#{jwt.encode(claims, jwt.Key.load(key, 'HS256'))}")

    return links
