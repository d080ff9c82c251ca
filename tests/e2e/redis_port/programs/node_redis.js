// What programs do with node-redis.  Usage: node_redis.js HOST PORT
const assert = require('node:assert');
const { createClient, defineScript } = require('redis');

async function main() {
  const [host, port] = process.argv.slice(2);
  const release = defineScript({
    NUMBER_OF_KEYS: 1,
    SCRIPT: "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0",
    parseCommand(parser, key, owner) {
      parser.pushKey(key);
      parser.push(owner);
    },
    transformReply: (reply) => reply === 1,
  });
  const client = createClient({ socket: { host, port: Number(port) }, scripts: { release } });
  client.on('error', (error) => { throw error; });
  await client.connect();
  await client.del(['cart', 'visits', 'lock', 'user']);
  assert.strictEqual(await client.set('cart', 'milk', { EX: 100 }), 'OK');
  assert.strictEqual(await client.get('cart'), 'milk');
  assert.deepStrictEqual(await Promise.all([1, 2, 3].map(() => client.incr('visits'))), [1, 2, 3]);
  assert.deepStrictEqual(await client.multi().set('cart', 'eggs').get('cart').exec(), ['OK', 'eggs']);
  await client.hSet('user', { name: 'ada', visits: '1' });
  assert.deepStrictEqual({ ...(await client.hGetAll('user')) }, { name: 'ada', visits: '1' });
  assert.strictEqual(await client.set('lock', 'me', { NX: true, PX: 10_000 }), 'OK');
  assert.strictEqual(await client.release('lock', 'you'), false);
  assert.strictEqual(await client.release('lock', 'me'), true);
  const found = new Set();
  for await (const keys of client.scanIterator({ MATCH: '*i*' })) {
    [keys].flat().forEach((key) => found.add(key));
  }
  assert(found.has('visits'));
  await client.quit();
  console.log('node-redis works');
}

main();
