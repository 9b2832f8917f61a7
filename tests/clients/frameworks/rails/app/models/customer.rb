class Customer < ActiveRecord::Base
  has_many :orders, autosave: true
end
