# Usage: sidekiq_jobs.rb PORT work FILE, or sidekiq_jobs.rb PORT enqueue COUNT. JobQueueTests runs this script.
port, role, argument = ARGV if $PROGRAM_NAME == __FILE__
ENV["REDIS_URL"] = "redis://127.0.0.1:#{port}/0" if port
exec({ "JOB_FILE" => argument }, "sidekiq", "--require", __FILE__, "--concurrency", "8") if role == "work"

require "sidekiq"
Redis.silence_deprecations = true
Sidekiq.logger.level = Logger::WARN
Sidekiq.options[:poll_interval_average] = 1

class RecordJob
  include Sidekiq::Worker

  def perform(number)
    File.write(ENV.fetch("JOB_FILE"), "#{number}\n", mode: "a")
  end
end

if role == "enqueue"
  last = argument.to_i
  (1...last).each { |number| RecordJob.perform_async(number) }
  RecordJob.perform_in(1, last)
end
