<?php
// PHP keeps its sessions where a Redis would.  Usage: sessions.php HOST PORT
[, $host, $port] = $argv;
ini_set('session.save_handler', 'redis');
ini_set('session.save_path', "tcp://$host:$port");
ini_set('session.use_cookies', '0');
ini_set('session.cache_limiter', '');
ini_set('redis.session.locking_enabled', '1');

function with_session(string $id, callable $work): void
{
    session_id($id);
    if (!session_start()) {
        exit(1);
    }
    $work();
    session_write_close();
}

with_session('ada', function () { $_SESSION['cart'] = ['milk', 2]; });
$_SESSION = [];
with_session('ada', function () {
    if ($_SESSION !== ['cart' => ['milk', 2]]) {
        exit('the session has changed: ' . json_encode($_SESSION));
    }
    session_regenerate_id(true);
});
$redis = new Redis();
$redis->connect($host, (int) $port);
$locks = array_filter($redis->keys('*'), fn ($key) => str_ends_with($key, '_LOCK'));
if ($locks !== [] || $redis->exists('PHPREDIS_SESSION:ada')) {
    exit('left behind: ' . json_encode($redis->keys('*')));
}
echo "sessions work\n";
