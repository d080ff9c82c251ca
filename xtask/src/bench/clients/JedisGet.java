import java.util.function.UnaryOperator;
import redis.clients.jedis.ConnectionPoolConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisPooled;

/** A get with Jedis 4 or later, whose pool has a connection for each caller. */
public final class JedisGet implements UnaryOperator<byte[]> {
    private final JedisPooled jedis;

    public JedisGet(String address) {
        ConnectionPoolConfig pool = new ConnectionPoolConfig();
        pool.setMaxTotal(64);
        pool.setMaxIdle(64);
        jedis = new JedisPooled(HostAndPort.from(address), pool);
    }

    @Override
    public byte[] apply(byte[] key) {
        return jedis.get(key);
    }
}
