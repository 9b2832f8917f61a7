-- Deletes an endpoint and its secrets.
create /*M! or replace */ procedure /*!80029 if not exists */ {procedure}(
    old_tenant longtext character set utf8mb4,
    old_id longtext character set utf8mb4
)
comment 'outboxd revision 41'
modifies sql data
sql security invoker
begin
    {lock_endpoint};
    delete from {endpoints} where id = old_id;
end;
