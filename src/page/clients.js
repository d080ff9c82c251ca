// The users with their quotas, their unsupported Redis commands, and the busiest connections.

const USERS_SHOWN = 8;
const CONNECTIONS_SHOWN = 8;
const UNSUPPORTED_SHOWN = 8;

function describeQuota({ requests_per_second, bytes_per_second, is_suspended }) {
  if (is_suspended) return "suspended";
  const limits = [requests_per_second && `${count(requests_per_second)}/s`, bytes_per_second && `${bytes(bytes_per_second)}/s`];
  return `limit ${limits.filter(Boolean).join(", ")}`;
}

/** The first `most` of `all`, which are sorted by requests. Up to half of them give way to those with most bytes. */
function busiest(all, most) {
  const byBytes = all.filter((one) => one.bytes_per_second).sort((one, other) => other.bytes_per_second - one.bytes_per_second);
  const shown = new Set([...new Set([...byBytes.slice(0, most / 2), ...all])].slice(0, most));
  return all.filter((one) => shown.has(one));
}

function drawUnsupported(all) {
  const shown = all.slice(0, UNSUPPORTED_SHOWN);
  part("unsupported").hidden = !all.length;
  say(part("unsupported-count"), shown.length < all.length ? `${shown.length} of ${count(all.length)}` : "");
  rows(part("unsupported-rows"), "unsupported-row", shown, (row, { command, user, reason, calls }) => {
    sayWithCode(slot(row, "reason"), reason);
    fillIn(row, { command, user: legible(user), calls: count(calls) });
  });
}

function drawClients({ users, connections, unsupported = [] }, quotas) {
  drawUnsupported(unsupported);
  // A suspended user may have no connection and no requests.
  const idle = quotas.filter(({ name, is_suspended }) => is_suspended && !users.some((user) => user.name === name));
  const quotaOf = (user) => quotas.find(({ name }) => name === user.name);
  const busy = busiest(users, USERS_SHOWN);
  const shown = users.filter((user) => busy.includes(user) || quotaOf(user)?.is_suspended);
  const rates = (of) => ({ rate: count(of.requests_per_second ?? 0), traffic: bytes(of.bytes_per_second ?? 0) });

  say(part("user-count"), shown.length < users.length ? `${shown.length} of ${count(users.length)}` : "");
  rows(part("user-rows"), "user-row", [...shown, ...idle.map(({ name }) => ({ name }))], (row, user) => {
    const quota = quotaOf(user);
    mark(slot(row, "quota"), "class", quota?.is_suspended ? "warning" : "");
    mark(slot(row, "refused"), "class", user.refused_per_second >= 0.5 ? "warning" : "");
    fillIn(row, {
      name: legible(user.name),
      quota: quota ? describeQuota(quota) : "",
      connections: count(user.connections ?? 0),
      refused: count(user.refused_per_second ?? 0),
      ...rates(user),
    });
  });
  rows(part("connection-rows"), "connection-row", busiest(connections, CONNECTIONS_SHOWN), (row, connection) => {
    fillIn(row, {
      id: connection.id,
      age: span(connection.age_seconds),
      user: legible(connection.user),
      address: [connection.address, connection.protocol, legible(connection.name)].filter(Boolean).join(" "),
      ...rates(connection),
    });
  });
}
