-- Publishes a message of a topic and a payload alone. Procedures have no optional arguments.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    new_topic longtext character set utf8mb4,
    new_payload longtext character set utf8mb4
)
comment 'outboxd revision 18'
modifies sql data
sql security invoker
begin
    call {publish_with}(new_topic, new_payload, null, null, null, null, null);
end;
