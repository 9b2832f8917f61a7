"""ClickHouse's own engine behind what its HTTP interface is asked: {"path", "body"} on each line of stdin, and what came of it on
the same line of stdout, {"text"} or {"error"}."""

import json
import sys
from urllib.parse import parse_qsl, urlsplit

from chdb.session import Session

session: Session = Session()
for line in sys.stdin:
    request: dict[str, str] = json.loads(line)
    parameters: dict[str, str] = dict(parse_qsl(urlsplit(request["path"]).query))
    statement: str = parameters.pop("query", "")
    # This parameter belongs to the HTTP interface. All others are settings.
    parameters.pop("wait_end_of_query", None)
    answer: dict[str, str]
    try:
        for name, value in parameters.items():
            session.query(f"SET {name} = '{value}'")
        answer = {"text": str(session.query(f"{statement}\n{request['body']}", "TSV"))}
    except Exception as error:
        answer = {"error": str(error)}
    print(json.dumps(answer), flush=True)
