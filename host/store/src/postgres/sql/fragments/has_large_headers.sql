-- Whether message o has large headers. The concatenation decompresses them, and is only needed if
-- their stored size doesn't tell.
case
    when pg_column_size(o.headers) > 2000
        then pg_column_size(o.headers) > {large_headers_bytes} or pg_column_size(o.headers || '{}') > {large_headers_bytes}
    else false
end
