// Caches, sessions, locks and limits of JavaScript programs.  Usage: programs.js HOST PORT
const assert = require('node:assert');
const { once } = require('node:events');
const Redis = require('ioredis');
const { createClient } = require('redis');

const [host, port] = process.argv.slice(2);
const url = `redis://${host}:${port}`;

/** Serves an express application and sends it requests. Each is answered with status, body and cookie. */
async function withServer(app, work) {
  const server = app.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const ask = async (path, cookie = '') => {
    const answer = await fetch(`http://127.0.0.1:${server.address().port}${path}`, { headers: { cookie } });
    const text = await answer.text();
    return { status: answer.status, text, cookie: (answer.headers.get('set-cookie') ?? cookie).split(';')[0] };
  };
  try {
    await work(ask);
  } finally {
    server.closeAllConnections();
    server.close();
  }
}

const programs = {
  async 'connect-redis with express-session'({ node }) {
    const session = require('express-session');
    const { RedisStore } = require('connect-redis');
    const store = new RedisStore({ client: node, prefix: 'session:', ttl: 60 });
    const app = require('express')();
    app.use(session({ store, secret: 'x', resave: false, saveUninitialized: false }));
    app.get('/visit', (request, response) => {
      request.session.visits = (request.session.visits ?? 0) + 1;
      response.send(String(request.session.visits));
    });
    app.get('/leave', (request, response) => request.session.destroy(() => response.send('')));
    await withServer(app, async (ask) => {
      const first = await ask('/visit');
      assert.strictEqual(first.text, '1');
      assert.strictEqual((await ask('/visit', first.cookie)).text, '2');
      assert.strictEqual((await ask('/visit')).text, '1');
      const call = (name, ...values) => store[name](...values);
      assert.strictEqual(await call('length'), 2);
      await ask('/leave', first.cookie);
      assert.strictEqual((await call('all')).length, 1);
      await call('clear');
      assert.deepStrictEqual(await call('ids'), []);
    });
  },

  async 'express-rate-limit with rate-limit-redis'({ node }) {
    const { rateLimit } = require('express-rate-limit');
    const { RedisStore } = require('rate-limit-redis');
    const store = new RedisStore({ sendCommand: (...words) => node.sendCommand(words) });
    const app = require('express')();
    app.use(rateLimit({ windowMs: 60_000, limit: 2, store }));
    app.get('/', (_, response) => response.send('hello'));
    await withServer(app, async (ask) => {
      assert.deepStrictEqual([await ask('/'), await ask('/'), await ask('/')].map(({ status }) => status), [200, 200, 429]);
    });
  },

  async 'rate-limiter-flexible'({ io }) {
    const { RateLimiterRedis } = require('rate-limiter-flexible');
    const limiter = new RateLimiterRedis({ storeClient: io, points: 2, duration: 60, blockDuration: 60 });
    assert.strictEqual((await limiter.consume('ada')).remainingPoints, 1);
    await limiter.consume('ada');
    await assert.rejects(limiter.consume('ada'), ({ consumedPoints }) => consumedPoints === 3);
    await limiter.reward('bob', 1);
    assert.strictEqual((await limiter.get('bob')).consumedPoints, -1);
    assert(await limiter.delete('ada'));
    assert.strictEqual((await limiter.consume('ada')).remainingPoints, 1);
  },

  async redlock({ io }) {
    const Redlock = require('redlock');
    const manager = new Redlock([io], { retryCount: 0 });
    const lock = await manager.lock('door', 5000);
    await assert.rejects(manager.lock('door', 5000), /to lock the resource/);
    await (await lock.extend(5000)).unlock();
    await (await manager.lock('door', 5000)).unlock();
  },

  async keyv() {
    const { default: Keyv } = require('keyv');
    const { default: KeyvRedis } = require('@keyv/redis');
    const cache = new Keyv({ store: new KeyvRedis(url), namespace: 'keyv' });
    await cache.set('cart', { milk: 2 }, 60_000);
    assert.deepStrictEqual(await cache.get('cart'), { milk: 2 });
    await cache.set('visits', 1);
    assert.deepStrictEqual(await cache.get(['visits', 'none']), [1, undefined]);
    assert(await cache.has('cart') && await cache.delete('cart') && !(await cache.has('cart')));
    const found = [];
    for await (const [key] of cache.iterator()) found.push(key);
    assert.deepStrictEqual(found, ['visits']);
    await cache.clear();
    assert.strictEqual(await cache.get('visits'), undefined);
    await cache.disconnect();
  },

  async 'cacheable and cache-manager'() {
    const { Cacheable } = require('cacheable');
    const { createCache } = require('cache-manager');
    const { default: Keyv } = require('keyv');
    const { default: KeyvRedis } = require('@keyv/redis');
    const cache = new Cacheable({ secondary: new KeyvRedis(url), ttl: '1m' });
    let calls = 0;
    const price = cache.wrap(async () => ++calls, { keyPrefix: 'price', ttl: '1m' });
    assert.deepStrictEqual([await price('milk'), await price('milk')], [1, 1]);
    await cache.setMany([{ key: 'a', value: 1 }, { key: 'b', value: 2 }]);
    await cache.primary.clear();
    assert.deepStrictEqual(await cache.getMany(['a', 'b']), [1, 2]);
    await cache.disconnect();
    const manager = createCache({ stores: [new Keyv({ store: new KeyvRedis(url), namespace: 'manager' })], ttl: 60_000 });
    assert.strictEqual(await manager.wrap('c', async () => 3), 3);
    assert.strictEqual(await manager.get('c'), 3);
    assert(await manager.mset([{ key: 'd', value: 4 }]) && await manager.mdel(['c', 'd']));
    assert((await manager.get('c')) == null);
    await manager.disconnect();
  },
};

async function main() {
  const io = new Redis({ host, port: Number(port) });
  const node = createClient({ url });
  await node.connect();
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
  io.disconnect();
  node.destroy();
  process.exitCode = failed;
}

main();
