// The commands on record in the cluster and the events of this node, in one list, the newest first.

const EVENTS_SHOWN = 200;

function drawEvents(events, commands) {
  const described = commands.map(({ unix_ms, node, user, address, command, is_certain }) => {
    return { unix_ms, text: command, byLine: `by ${user} from ${address} at ${node}${is_certain ? "" : "; the outcome is unknown"}` };
  });
  const all = [...events, ...described].sort((one, other) => other.unix_ms - one.unix_ms);
  rows(part("event-rows"), "event-row", all.slice(0, EVENTS_SHOWN), (row, event) => {
    mark(row, "class", event.is_trouble ? "trouble" : "");
    fillIn(row, { time: moment(event.unix_ms), text: legible(event.text), by: legible(event.byLine ?? "") });
  });
}
