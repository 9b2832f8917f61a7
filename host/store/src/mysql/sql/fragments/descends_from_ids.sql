-- Whether the lineage of message m names one of the IDs ?2.
(
    cast(json_unquote(json_extract(m.headers, '$."outboxd-original"')) as binary) in (?2)
    or cast(json_unquote(json_extract(m.headers, '$."outboxd-via"')) as binary) in (?2)
    or cast(json_unquote(json_extract(m.headers, '$."outboxd-series"')) as binary) in (?2)
)
