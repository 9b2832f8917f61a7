-- A condition that is always true, and lets this one transaction commit without waiting for the
-- disk. A server crash may then lose a claim. Its message is due again, and the relay that still
-- works on it is fenced. A settle does wait, and the WAL is written in order, so a settled message
-- never depends on a lost claim.
(select set_config('synchronous_commit', 'off', true)) is not null
