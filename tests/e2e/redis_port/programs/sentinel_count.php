<?php
// Counts for ever through Sentinels, with default settings.  Usage: sentinel_count.php HOST:PORT...
// Prints each sum, or `error` and its message. phpredis leaves it to the program to ask the Sentinels again.
function master(array $sentinels): Redis
{
    foreach ($sentinels as $address) {
        [$host, $port] = explode(':', $address);
        $sentinel = version_compare(phpversion('redis'), '6', '<')
            ? new RedisSentinel($host, (int) $port)
            : new RedisSentinel(['host' => $host, 'port' => (int) $port]);
        try {
            $found = $sentinel->getMasterAddrByName('mymaster');
        } catch (RedisException) {
            continue;
        }
        if ($found) {
            $store = new Redis();
            $store->connect($found[0], (int) $found[1]);
            return $store;
        }
    }
    throw new RedisException('no Sentinel names a master');
}

for ($store = null; ; usleep(20000)) {
    try {
        $store ??= master(array_slice($argv, 1));
        echo $store->incr('count'), "\n";
    } catch (RedisException $error) {
        echo "error {$error->getMessage()}\n";
        $store = null;
    }
}
