# A Sidekiq application. mod.rs describes its commands.
ENV['REDIS_URL'] = ENV.fetch('BROKER')
require 'sidekiq/cli' if ARGV[0] == 'work'
require 'sidekiq'
require 'active_job'

ActiveJob::Base.queue_adapter = :sidekiq
ActiveJob::Base.logger = Logger.new(nil)
Sidekiq.logger.level = Logger::WARN
Sidekiq.options[:poll_interval_average] = 0.1

def ship(order)
  if order.zero? && !File.exist?('failed')
    File.write('failed', '')
    raise 'not yet'
  end
  File.write('ran', "#{order}\n", mode: 'a')
end

class ShipWorker
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform(order) = ship(order)
end

class ShipJob < ActiveJob::Base
  retry_on RuntimeError, wait: 0

  def perform(order, express:) = express && ship(order)
end

def shape(job)
  ids = %w[jid job_id].map { |name| job.delete(name)&.size }
  times = %w[created_at enqueued_at].map { |name| job.delete(name).class }
  job['args'] = shape(job['args'][0].compact.except('locale')) if job['wrapped']
  [ids, times, job]
end

def take_all
  Sidekiq.redis { |redis| [shape(JSON.parse(redis.rpop('queue:default'))), redis.spop('queues')] }
end

case ARGV[0]
when 'work'
  File.write('empty.rb', '')
  Sidekiq::CLI.instance.tap { |cli| cli.parse(%w[--require ./empty.rb]) }.run
when 'compare'
  ours = take_all
  ENV['LIBRARY'] == 'sidekiq' ? ShipWorker.set(retry: 5).perform_async(42) : ShipJob.perform_later(42, express: true)
  theirs = take_all
  raise "#{ours} differs from #{theirs}" unless ours == theirs
end
