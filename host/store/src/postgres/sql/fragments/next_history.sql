-- The history of message m with the entry of result s appended. $7 has the entries of all results.
-- Most entries of a batch are equal, so each distinct one is parsed once. Parsing one per row would
-- take a third of a settle.
case
    when jsonb_array_length(m.history) < 20 then {history_without_follow_ups}
    else {history_without_follow_ups} - 0
end || (
    (
        select jsonb_object_agg(e.entry, jsonb_build_array(e.entry::jsonb || clock.at))
        from (select distinct unnest($7::text[]) collate "C" as entry) as e,
            (select jsonb_build_object('at_ms', (extract(epoch from now()) * 1000)::bigint) as at offset 0) as clock
    ) -> s.entry
)
