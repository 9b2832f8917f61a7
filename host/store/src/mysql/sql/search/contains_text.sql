-- Whether message m contains a search string.
--   ?1 the string in lower case
--   ?2 the opening `replace(` calls for the replacements of needle.rs
--   ?3 the arguments that close those calls
length(?1) >= 8 and right(lower(insert(insert(insert(insert(hex(m.id), 21, 0, '-'), 17, 0, '-'), 13, 0, '-'), 9, 0, '-')), length(?1)) = ?1
or instr(
    ?2 cast(lower(concat_ws(
        char(10 using utf8mb4), m.payload collate utf8mb4_bin, m.headers, m.last_error,
        convert(m.`key` using utf8mb4), convert(m.dedup_key using utf8mb4)
    )) as binary) ?3,
    cast(lower(convert(?1 using utf8mb4) collate utf8mb4_bin) as binary)
)
