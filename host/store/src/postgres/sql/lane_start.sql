-- The position from which `lane` reads its due messages.
(case when lane.due_us > 0 then 'epoch'::timestamptz + lane.due_us * interval '1 microsecond' else '-infinity' end, lane.id)
