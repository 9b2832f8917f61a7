-- Whether message m descends from a message with one of the IDs ?2, according to its headers.
(
    cast(json_unquote(json_extract(m.headers, '$."outboxd-original"')) as binary) in (?2)
    or cast(json_unquote(json_extract(m.headers, '$."outboxd-via"')) as binary) in (?2)
    or cast(json_unquote(json_extract(m.headers, '$."outboxd-series"')) as binary) in (?2)
)
