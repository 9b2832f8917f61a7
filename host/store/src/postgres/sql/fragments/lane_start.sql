-- The time from which the due messages and free keys of the topic in row `lane` are read.
case when lane.due_us > 0 then 'epoch'::timestamptz + lane.due_us * interval '1 microsecond' else '-infinity' end
