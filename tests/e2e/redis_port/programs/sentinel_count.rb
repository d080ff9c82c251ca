# Counts for ever through Sentinels, with default settings.  Usage: sentinel_count.rb HOST:PORT...
# Prints each sum, or `error` and its message.
require 'redis'

$stdout.sync = true
sentinels = ARGV.map { |address| address.split(':') }.map { |host, port| { host: host, port: Integer(port) } }
store = Redis.new(url: 'redis://mymaster', sentinels: sentinels, role: :master)
loop do
  begin
    puts store.incr('count')
  rescue Redis::BaseError => e
    puts "error #{e.message}"
  end
  sleep 0.02
end
