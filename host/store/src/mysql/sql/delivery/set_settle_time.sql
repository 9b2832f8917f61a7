-- Reads the clock once for all statements of a settle. All results of a batch then have the same
-- time, as on the other databases, and their IDs decide the order of a redrive.
set @outboxd_now = utc_timestamp(6)
