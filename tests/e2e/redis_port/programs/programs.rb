# Caches, locks and limits of Ruby programs.  Usage: programs.rb HOST PORT
require 'active_support'
require 'active_support/cache'
require 'active_support/cache/redis_cache_store'
require 'active_support/notifications'
require 'rack'
require 'rack/attack'
require 'redis'
require 'rollout'

host, port = ARGV
URL = "redis://#{host}:#{port}".freeze
REDIS = Redis.new(url: URL)

def check(what, expected, found)
  raise "#{what}: #{found.inspect} instead of #{expected.inspect}" unless expected == found
end

PROGRAMS = {
  'redis-rb' => lambda do
    check 'set', [true, false], [REDIS.set('cart', 'milk', nx: true, ex: 50), REDIS.set('cart', 'eggs', nx: true)]
    check 'pipelined', ['milk', 1, 2], REDIS.pipelined { |all| all.get('cart'); 2.times { all.incr('visits') } }
    check 'multi', ['OK', 6], REDIS.multi { |all| all.set('visits', 5); all.incr('visits') }
    made = REDIS.watch('visits') { REDIS.set('visits', 1); REDIS.multi { |all| all.incr('visits') } }
    check 'a watched key', nil, made
    REDIS.mapped_hmset('ada', 'visits' => 1, 'city' => 'Bonn')
    check 'hash', { 'visits' => '1', 'city' => 'Bonn' }, REDIS.hgetall('ada')
    check 'scan', %w[ada cart visits], REDIS.scan_each.to_a.sort
    check 'del', 3, REDIS.del('ada', 'cart', 'visits')
  end,
  "Rails' cache" => lambda do
    cache = ActiveSupport::Cache::RedisCacheStore.new(url: URL, namespace: 'rails', expires_in: 60)
    check 'fetch', [5, 5], [cache.fetch('price') { 5 }, cache.fetch('price') { 6 }]
    check 'increment', [1, 3, 2], [cache.increment('visits'), cache.increment('visits', 2), cache.decrement('visits')]
    cache.write_multi({ 'a' => 1, 'b' => [2] }, expires_in: 50)
    check 'read_multi', { 'a' => 1, 'b' => [2] }, cache.read_multi('a', 'b', 'none')
    check 'fetch_multi', { 'a' => 1, 'c' => 'c!' }, cache.fetch_multi('a', 'c') { |name| "#{name}!" }
    cache.delete_matched('?')
    check 'delete_matched', [false, true], [cache.exist?('a'), cache.exist?('price')]
    cache.clear
    check 'clear', nil, cache.read('price')
  end,
  'Rack::Attack' => lambda do
    Rack::Attack.cache.store = ActiveSupport::Cache::RedisCacheStore.new(url: URL, namespace: 'attack')
    Rack::Attack.throttle('requests', limit: 2, period: 3600, &:ip)
    shop = Rack::Attack.new(->(_) { [200, {}, ['hello']] })
    asked = Array.new(3) { shop.call(Rack::MockRequest.env_for('/', 'REMOTE_ADDR' => '10.0.0.1')).first }
    check 'status', [200, 200, 429], asked
  end,
  'rollout' => lambda do
    features = Rollout.new(REDIS)
    features.activate(:chat)
    features.activate_percentage(:video, 0)
    check 'active', [true, false], [features.active?(:chat), features.active?(:video)]
    check 'features', %i[chat video], features.features.sort
    features.delete(:chat)
    check 'deleted', false, features.active?(:chat)
  end
}.freeze

failed = PROGRAMS.reject do |name, program|
  program.call
  puts "#{name} works"
  true
rescue StandardError => e
  puts "#{name} fails: #{e.full_message(highlight: false)}"
  false
end
exit failed.empty?
