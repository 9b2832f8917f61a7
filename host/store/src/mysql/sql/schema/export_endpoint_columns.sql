-- Only a procedure can ignore the error that a column exists.
drop procedure if exists {upgrade};
create /*M! or replace */ procedure {upgrade}()
sql security invoker
begin
    declare continue handler for 1060 do 0;
{alter_endpoints}
end;
call {upgrade}();
drop procedure {upgrade};
