// Stores, limits and feature flags of JavaScript programs.  Usage: libraries.js HOST PORT
const assert = require('node:assert');
const Redis = require('ioredis');
const { createClient } = require('redis');

const [host, port] = [process.argv[2], Number(process.argv[3])];

const programs = {
  async unstorage() {
    const driver = require('unstorage/drivers/redis');
    const storage = require('unstorage').createStorage({ driver: driver({ host, port, base: 'unstorage' }) });
    await storage.setItem('cart:ada', { milk: 2 }, { ttl: 60 });
    assert.deepStrictEqual(await storage.getItem('cart:ada'), { milk: 2 });
    assert.deepStrictEqual(await storage.getKeys('cart'), ['cart:ada']);
    await storage.clear();
    assert.strictEqual(await storage.hasItem('cart:ada'), false);
    await storage.dispose();
  },

  async '@fastify/rate-limit'({ io }) {
    const statuses = [];
    for (let instance = 0; instance < 3; instance += 1) {
      const app = require('fastify')();
      await app.register(require('@fastify/rate-limit'), { max: 2, timeWindow: 600_000, redis: io });
      app.get('/', async () => 'hello');
      statuses.push((await app.inject('/')).statusCode);
      await app.close();
    }
    assert.deepStrictEqual(statuses, [200, 200, 429]);
  },

  async 'catbox-redis'() {
    const cache = new (require('@hapi/catbox').Client)(require('@hapi/catbox-redis').Engine, { host, port });
    const key = { segment: 'carts', id: 'ada' };
    await cache.start();
    await cache.set(key, { milk: 2 }, 60_000);
    assert.deepStrictEqual((await cache.get(key)).item, { milk: 2 });
    await cache.drop(key);
    assert.strictEqual(await cache.get(key), null);
    await cache.stop();
  },

  async "Powertools' idempotency"({ node }) {
    const { makeIdempotent } = require('@aws-lambda-powertools/idempotency');
    const { CachePersistenceLayer } = require('@aws-lambda-powertools/idempotency/cache');
    let paid = 0;
    const pay = makeIdempotent(async () => ({ receipt: ++paid }), { persistenceStore: new CachePersistenceLayer({ client: node }) });
    const receipts = [await pay({ id: 7 }), await pay({ id: 7 }), await pay({ id: 8 })];
    assert.deepStrictEqual(receipts.map(({ receipt }) => receipt), [1, 1, 2]);
  },

  async launchdarkly() {
    const { RedisFeatureStore } = require('@launchdarkly/node-server-sdk-redis');
    const store = RedisFeatureStore({ redisOpts: { host, port }, cacheTTL: 0 })({ basicConfiguration: {} });
    const flag = (_, number) => [`f${number}`, { key: `f${number}`, version: 1, salt: 'x'.repeat(900) }];
    const replace = (length) => new Promise((done) => store.init({ features: Object.fromEntries(Array.from({ length }, flag)) }, done));
    const count = () => new Promise((done) => store.all({ namespace: 'features' }, (all) => done(Object.keys(all).length)));
    await replace(200);
    assert.strictEqual(await count(), 200);
    await replace(1200);
    assert.strictEqual(await count(), 200, 'too many flags leave the former ones');
    store.close();
  },
};

async function main() {
  const io = new Redis({ host, port });
  const node = await createClient({ socket: { host, port } }).connect();
  let failed = 0;
  for (const [name, program] of Object.entries(programs)) {
    try {
      await program({ io, node });
      console.log(`${name} works`);
    } catch (error) {
      failed += 1;
      console.log(`${name} fails:`, error);
    }
  }
  // A program that has failed leaves its connections open.
  process.exit(failed);
}

main();
