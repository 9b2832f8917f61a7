ENV["RAILS_ENV"] = "test"
require_relative "../config/environment"
require "rails/test_help"

class OrderTest < ActiveSupport::TestCase
  def count
    Order.connection.select_value("select count(*) from outbox")
  end

  test "the test database has an outbox with every feature" do
    Order.create!(id: 1)
    assert_equal 1, count
    Order.connection.execute("select outbox_cancel('orders.created', 'none')")
  end

  test "the query cache swallows no publish" do
    Order.cache { Order.transaction { 2.times { Outbox.publish("same", 1) } } }
    assert_equal 2, count
  end

  test "a forgotten transaction fails" do
    assert_raises(RuntimeError) { Outbox.publish("orders.created", 1) }
  end
end
