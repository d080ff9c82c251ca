// The slowest requests of all members, and what each waited for.

const SLOW_REQUESTS_SHOWN = 8;

function drawSlow({ window_seconds, objective_micros, requests, late, cause, other_causes, slowest }) {
  const tally = `${count(late)} of ${plural(requests, "request")} took longer than ${duration(objective_micros)}`;
  say(part("late"), `${tally} in the last ${span(window_seconds)}`);
  sayWithCode(part("cause"), legible([cause, ...other_causes].map(({ text }) => text).join(" ")));
  keyRows(part("slow-rows"), "slow-row", slowest.slice(0, SLOW_REQUESTS_SHOWN), (row, request) => {
    const waits = Object.entries({
      queue: request.queue_micros,
      disk: request.disk_micros,
      replicas: request.replicas_micros,
      reply: request.reply_micros,
    });
    const bar = row.querySelector(".waits");
    waits.forEach(([, micros], index) => bar.children[index].style.setProperty("--share", micros / Math.max(slowest[0].took_micros, 1)));
    const words = waits.map(([name, micros]) => `${name} ${duration(micros)}`).join(", ");
    ["title", "aria-label"].forEach((attribute) => mark(bar, attribute, words));
    fillIn(row, {
      took: duration(request.took_micros),
      wait: waits.reduce((longest, wait) => (longest[1] < wait[1] ? wait : longest))[0],
      operation: request.operation,
      size: bytes(request.bytes),
      user: legible(request.user),
      address: [request.address, request.protocol].filter(Boolean).join(" "),
      node: `${request.node}/${request.shard}`,
      time: clock(request.unix_ms),
    });
  });
}
