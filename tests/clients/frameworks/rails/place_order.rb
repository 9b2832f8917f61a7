# Places an order through its customer. Usage: place_order.rb ORDER
require_relative "config/environment"

id = Integer(ARGV[0])
customer = Customer.find_or_create_by!(id: 1)
customer.orders.build(id: id)
begin
  customer.save!
rescue StandardError
  abort "#{$!.inspect} #{$!.cause.inspect}"
end

# Neither of these may announce an order.
Customer.includes(:orders).first.update!(name: "renamed #{id}")
Order.transaction do
  Order.transaction(requires_new: true) do
    Order.create!(id: -id)
    raise ActiveRecord::Rollback
  end
end
