-- Adds to condition ?1 that the header at JSON path ?2 reads as ?3, as a number does too.
?1 and cast(json_unquote(json_extract(m.headers, convert(?2 using utf8mb4) collate utf8mb4_bin)) as binary) = ?3
