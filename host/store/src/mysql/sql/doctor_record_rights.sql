-- Fails without one of the privileges for the audit log and the charts, and changes nothing.
insert into {interventions} select * from {interventions} where false;
update {interventions} set changed = changed where false;
insert into {tallies} select * from {tallies} where false;
update {tallies} set topic = topic where false;
delete from {tallies} where false
