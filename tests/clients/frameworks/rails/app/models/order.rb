class Order < ActiveRecord::Base
  belongs_to :customer, optional: true
  after_create { Outbox.publish("orders.created", { order: id }) }
end
