-- Fails without the right to insert messages, and changes nothing.
insert into {table} (topic, payload)
select '', '' from dual where false
