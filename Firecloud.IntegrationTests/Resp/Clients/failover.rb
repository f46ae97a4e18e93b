# Usage: failover.rb sidekiq|sidekiq-worker sentinel|proxy FILE HOST:PORT...
#
# Uses the settings of docs/guides/redis-clients.md, and appends the start and end time of each job to FILE.
# ClientFailoverTests runs this script.
is_script = $PROGRAM_NAME == __FILE__
library, route, path, *addresses = is_script ? ARGV : ENV.fetch("ARGUMENTS").split
if is_script && library == "sidekiq-worker"
  exec({ "ARGUMENTS" => ARGV.join(" ") }, "sidekiq", "--require", __FILE__, "--concurrency", "2", "--queue", route)
end

require "sidekiq"
Redis.silence_deprecations = true
Sidekiq.logger.level = Logger::WARN
LOG_PATH = path
options = { connect_timeout: 0.5, read_timeout: 1, write_timeout: 1, reconnect_attempts: 0 }
if route == "sentinel"
  options.update(url: "redis://firecloud", sentinels: addresses.map { |each| { host: each[/[^:]+/], port: each[/\d+$/].to_i } })
else
  options.update(url: "redis://#{addresses[0]}")
end
Sidekiq.configure_server { |config| config.redis = options }
Sidekiq.configure_client { |config| config.redis = options }

class RecordJob
  include Sidekiq::Worker

  def perform(started)
    File.write(LOG_PATH, "#{(started * 1000).to_i} #{(Time.now.to_f * 1000).to_i}\n", mode: "a")
  end
end

while is_script
  begin
    RecordJob.set(queue: route).perform_async(Time.now.to_f)
  rescue StandardError => error
    warn error.inspect
  end
  sleep 0.25
end
