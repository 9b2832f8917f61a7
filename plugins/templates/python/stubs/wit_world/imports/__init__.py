from . import brokers
from . import context
from . import http
from . import logging
from . import messages
from . import outbox
from . import secrets
from . import store
