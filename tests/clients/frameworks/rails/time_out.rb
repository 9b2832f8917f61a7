# A publish that waits too long fails, and the process then gets a new connection.
require "pg"
require_relative "config/environment"

holder = PG.connect(ENV.fetch("URL"))
holder.exec("begin; lock table outbox")
begin
  Order.create!(id: 9)
  abort "no timeout"
rescue StandardError => error
  error = error.cause until error.is_a?(Timeout::Error)
end
holder.close
abort "the order was committed" if Order.exists?(9)
