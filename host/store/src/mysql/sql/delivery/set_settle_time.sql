-- Reads the clock once for all statements of a settle. Results of one batch then have one moment, as on the other
-- databases, and their ids decide the order of a redrive.
set @outboxd_now = utc_timestamp(6)
