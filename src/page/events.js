// The commands on record in the cluster and the events of this node, in one list, the newest first.

const EVENTS_SHOWN = 200;

/** A command on record without the arguments that say nothing. A quota of 0 is a removed one. */
function plainCommand(command) {
  const words = command.split(" ").filter((word) => word !== "commit=true" && !word.endsWith("={}"));
  return (words[0] === "quotas" ? words.map((word) => word.replace(/(second|max)=0$/, "$1=unlimited")) : words).join(" ");
}

function drawEvents(events, commands) {
  const described = commands.map(({ unix_ms, node, user, address, command, is_certain }) => {
    const byLine = `by ${user} from ${address} at ${node}${is_certain ? "" : "; the outcome is unknown"}`;
    return { unix_ms, text: `The command “${plainCommand(command)}” was given`, byLine };
  });
  const all = [...events, ...described].sort((one, other) => other.unix_ms - one.unix_ms);
  rows(part("event-rows"), "event-row", all.slice(0, EVENTS_SHOWN), (row, event) => {
    mark(row, "class", event.is_trouble ? "trouble" : "");
    fillIn(row, { time: moment(event.unix_ms), text: legible(event.text), by: legible(event.byLine ?? "") });
  });
}
