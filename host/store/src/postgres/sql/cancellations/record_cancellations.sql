-- Records cancellations in the control table: $1 topic, $2 their keys as JSON.
insert into {control} (topic, key)
select $1, json_array_elements_text($2::text::json)
on conflict do nothing
