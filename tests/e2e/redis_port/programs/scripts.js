// Scripts as ioredis sends them: by their hash first, then with their text.  Usage: scripts.js HOST PORT
const assert = require('node:assert');
const Redis = require('ioredis');

async function main() {
  const [host, port] = process.argv.slice(2);
  const redis = new Redis({ host, port: Number(port) });
  redis.defineCommand('takeBelow', {
    numberOfKeys: 1,
    lua: `
      local taken = tonumber(redis.call('GET', KEYS[1]) or 0)
      if taken < tonumber(ARGV[1]) then
        return redis.call('INCR', KEYS[1])
      end
      return false`,
  });
  await redis.script('FLUSH');
  await redis.del('seats');
  const taken = await Promise.all([1, 2, 3, 4, 5].map(() => redis.takeBelow('seats', 3)));
  assert.deepStrictEqual(taken, [1, 2, 3, null, null]);
  const replies = await redis.pipeline().takeBelow('seats', 5).get('seats').exec();
  assert.deepStrictEqual(replies, [[null, 4], [null, '4']]);
  await assert.rejects(redis.takeBelow('seats', 'x'), /attempt to compare/);
  redis.disconnect();
  console.log('scripts work');
}

main();
