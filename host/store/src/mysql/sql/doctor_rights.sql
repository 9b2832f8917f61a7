-- Fails without one of the privileges that a relay needs, and changes nothing.
update {table} set state = state where false;
delete from {table} where false;
insert into {keys} (topic, `key`) select topic, `key` from {keys} where false;
update {keys} set head = head where false;
delete from {keys} where false;
insert into {control} (topic) select topic from {control} where false;
delete from {control} where false
