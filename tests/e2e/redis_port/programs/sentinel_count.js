// Counts for ever through Sentinels, with default settings.  Usage: sentinel_count.js ioredis|redis HOST:PORT...
// Prints each sum, or `error` and its message.
const connect = {
  async ioredis(sentinels) {
    const Redis = require('ioredis');
    return new Redis({ sentinels, name: 'mymaster' }).on('error', () => {});
  },
  async redis(sentinelRootNodes) {
    const { createSentinel } = require('redis');
    return createSentinel({ sentinelRootNodes, name: 'mymaster' }).on('error', () => {}).connect();
  },
};

async function main() {
  const [library, ...addresses] = process.argv.slice(2);
  const store = await connect[library](addresses.map((address) => {
    const [host, port] = address.split(':');
    return { host, port: Number(port) };
  }));
  for (;;) {
    console.log(await store.incr('count').then(String, (error) => `error ${error.message}`));
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

main();
