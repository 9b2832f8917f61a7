-- Adds a header's value to the condition of a search.
--   ?1 the condition so far
--   ?2 the JSON path of the header
--   ?3 its value as a string, which also matches a number
?1 and cast(json_unquote(json_extract(m.headers, convert(?2 using utf8mb4) collate utf8mb4_bin)) as binary) = ?3
