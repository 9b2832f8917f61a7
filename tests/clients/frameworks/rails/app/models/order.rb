class Order < ActiveRecord::Base
  after_create { Outbox.publish("orders.created", { order: id }) }
end
