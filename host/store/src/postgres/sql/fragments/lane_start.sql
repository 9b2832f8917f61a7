-- The time from which `lane` reads its due messages and free keys.
case when lane.due_us > 0 then 'epoch'::timestamptz + lane.due_us * interval '1 microsecond' else '-infinity' end
