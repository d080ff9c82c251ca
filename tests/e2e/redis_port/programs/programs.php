<?php
// Caches, locks and limits of PHP programs.  Usage: programs.php HOST PORT
use Illuminate\Cache\RateLimiter;
use Illuminate\Cache\RedisStore;
use Illuminate\Cache\Repository;
use Illuminate\Redis\RedisManager;
use Symfony\Component\Cache\Adapter\RedisAdapter;
use Symfony\Component\RateLimiter\RateLimiterFactory;
use Symfony\Component\RateLimiter\Storage\CacheStorage;

[, $host, $port] = $argv;
foreach (['Symfony/Component/Cache', 'Symfony/Component/RateLimiter', 'Illuminate/Redis', 'Illuminate/Cache'] as $part) {
    require_once "$part/autoload.php";
}
$redis = new Redis();
$redis->connect($host, (int) $port);

function check(string $what, mixed $expected, mixed $found): void
{
    if ($expected !== $found) {
        throw new Exception("$what: " . json_encode($found) . ' instead of ' . json_encode($expected));
    }
}

$programs = [
    "Symfony's cache" => function () use ($redis) {
        $cache = new RedisAdapter($redis, 'symfony', 60);
        $calls = 0;
        $price = function () use (&$calls) { return ++$calls; };
        check('get', [1, 1], [$cache->get('milk', $price), $cache->get('milk', $price)]);
        check('save', true, $cache->save($cache->getItem('cart')->set(['milk' => 2])));
        check('getItems', [1, ['milk' => 2], null], array_map(fn ($item) => $item->get(), array_values(iterator_to_array($cache->getItems(['milk', 'cart', 'none'])))));
        check('deleteItems', true, $cache->deleteItems(['milk', 'cart']));
        check('deleted', false, $cache->hasItem('milk'));
        check('clear', true, $cache->clear());
    },
    "Symfony's rate limiter" => function () use ($redis) {
        $options = ['id' => 'login', 'policy' => 'fixed_window', 'limit' => 2, 'interval' => '1 hour'];
        $limiter = (new RateLimiterFactory($options, new CacheStorage(new RedisAdapter($redis, 'limits'))))->create('ada');
        check('consume', [true, true, false], array_map(fn () => $limiter->consume()->isAccepted(), range(1, 3)));
    },
    "Laravel's cache, locks and rate limiter" => function () use ($host, $port) {
        $manager = new RedisManager(null, 'phpredis', ['default' => ['host' => $host, 'port' => (int) $port, 'database' => 2]]);
        $cache = new Repository(new RedisStore($manager, 'laravel:'));
        check('add', [true, false], [$cache->add('cart', ['milk'], 50), $cache->add('cart', [], 50)]);
        check('remember', ['milk'], $cache->remember('cart', 50, fn () => []));
        check('increment', [1, 3, 2], [$cache->increment('visits'), $cache->increment('visits', 2), $cache->decrement('visits')]);
        $cache->putMany(['a' => 1, 'b' => 'two'], 50);
        check('many', ['a' => '1', 'b' => 'two', 'c' => null], $cache->many(['a', 'b', 'c']));
        check('pull', ['milk'], $cache->pull('cart'));
        $lock = $cache->lock('door', 10);
        check('lock', [true, false], [$lock->get(), $cache->lock('door', 10)->get()]);
        check('release', [true, true], [$lock->release(), $cache->lock('door', 10)->get()]);
        $limiter = new RateLimiter($cache);
        check('attempt', [true, true, false], array_map(fn () => (bool) $limiter->attempt('ada', 2, fn () => true), range(1, 3)));
    },
];
$failed = 0;
foreach ($programs as $name => $program) {
    try {
        $program();
        echo "$name works\n";
    } catch (Throwable $error) {
        $failed++;
        echo "$name fails: $error\n";
    }
}
exit($failed);
