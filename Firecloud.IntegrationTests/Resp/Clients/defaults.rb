# Usage: defaults.rb redis-rb/sentinel FILE CA PASSWORD HOST:PORT...
#
# Runs the workload that DefaultClient.cs describes.
require "redis"

_, LOG_PATH, ca_file, password, *addresses = ARGV
login = { username: "app", password: password }
sentinels = addresses.map { |each| { host: each[/[^:]+/], port: each[/\d+$/].to_i, **login } }
OPTIONS = { url: "rediss://firecloud", sentinels: sentinels, ssl_params: { ca_file: ca_file }, **login }.freeze

def now_ms = (Time.now.to_f * 1000).to_i

def repeat(worker, pause_ms)
  Thread.new do
    client = Redis.new(OPTIONS)
    (1..).each do |step|
      started = now_ms
      result = begin
        yield client, step
      rescue StandardError => error
        "error #{error.inspect}"
      end
      File.write(LOG_PATH, "#{worker} #{started} #{now_ms} #{result}\n", mode: "a")
      sleep pause_ms / 1000.0
    end
  end
end

%w[a b c d].each { |counter| repeat(counter, 20) { |client| client.incr("app:#{counter}") } }
repeat("push", 50) { |client, job| client.lpush("app:jobs", job) && job }
repeat("pop", 10) { |client| client.brpop("app:jobs", timeout: 1)&.last || 0 }.join
