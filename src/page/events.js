// The commands on record in the cluster and the events of this node, in one list, the newest first.

const EVENTS_SHOWN = 200;

/** The sentence for the words of each command on record. Braces stand for its arguments. */
const COMMAND_SENTENCES = new Map(Object.entries({
  "backup schedule off": "The backup schedule was removed",
  "backup schedule set": "The backup schedule was set",
  "cluster abort": "The move of keys was stopped",
  "cluster alter keyspace": "The keyspace {name} was changed",
  "cluster clients close": "A connection was closed",
  "cluster create keyspace": "The keyspace {name} was created",
  "cluster drop keyspace": "The keyspace {name} was dropped",
  "cluster init": "The cluster was created",
  "cluster rebalance": "A rebalance was started",
  "cluster recover": "The cluster was told to continue without {lost}",
  "cluster reload": "The settings were reloaded",
  "cluster remove": "{name} was removed from the cluster",
  "cluster replace": "The replacement of {old} with {new} was started",
  "cluster restart": "A rolling restart was planned",
  "cluster restart end": "The rolling restart was ended",
  "cluster restart step": "Members were restarted",
  "cluster set rack": "{name} was assigned to the rack {rack}",
  "damage accept": "A loss of data was accepted",
  "log levels": "The log levels were changed",
  "quotas keyspace": "The quota of the keyspace {name} was changed",
  "quotas user": "The limits of the user {name} were changed",
  "restore": "Keyspaces, users or certificate authorities were restored",
  "standby cancel": "A switch was cancelled",
  "standby enrol": "The standby at {address} was linked",
  "standby fence": "This cluster was told to refuse writes",
  "standby follow": "This cluster was told to follow a primary",
  "standby forget": "The standby {name} was forgotten",
  "standby hand over": "The role of the primary was handed to {addresses}",
  "standby limit": "The limits of the standby were changed",
  "standby pause": "Writes were paused for a switch",
  "standby promote": "This cluster was promoted to primary",
  "standby switch": "A switch to this site was started",
  "users add ca": "A certificate authority was added",
  "users allow switch": "The user {name} was allowed one switch",
  "users create": "The user {name} was created",
  "users remove": "The user {name} was removed",
  "users renew ca": "The certificate authority was renewed",
  "users retire ca": "The former certificate authority was retired",
  "users set": "The user {name} was changed",
}));

/** An argument on record: a name, and a word or JSON. */
const COMMAND_ARGUMENT = / (\w+)=((?:"(?:\\.|[^"\\])*"|, |\S)*)/g;

const spaced = (name) => name.replace(/[-_]/g, " ");

/** An argument's value without the punctuation of JSON. */
function plainValue(text) {
  if (!/^["[{]/.test(text)) return text.replace(/^true$/, "yes").replace(/^false$/, "no");
  try {
    const parsed = JSON.parse(text);
    if (typeof parsed === "string") return parsed;
    const plain = (item) => (typeof item === "string" ? item : JSON.stringify(item));
    return Object.entries(parsed).map(([name, item]) => (Array.isArray(parsed) ? "" : `${name} `) + plain(item)).join(", ");
  } catch {
    return text;
  }
}

/** A command on record as a sentence, with its other arguments in parentheses. An unknown command is quoted. */
function commandSentence(command) {
  const words = spaced(command.replace(COMMAND_ARGUMENT, ""));
  if (!COMMAND_SENTENCES.has(words)) return `The command “${command}” was given`;
  const given = [...command.matchAll(COMMAND_ARGUMENT)].map(([, name, text]) => [spaced(name), plainValue(text)]);
  const template = COMMAND_SENTENCES.get(words);
  const sentence = template.replace(/\{(\w+)\}/g, (_, wanted) => given.find(([name]) => name === wanted)?.[1] ?? "?");
  const others = given.filter(([name, text]) => text && name !== "commit" && !template.includes(`{${name}}`));
  const details = others.map(([name, text]) => `${name}: ${words.startsWith("quotas") && text === "0" ? "unlimited" : text}`);
  return details.length ? `${sentence} (${details.join("; ")})` : sentence;
}

function drawEvents(events, commands) {
  const described = commands.map(({ unix_ms, node, user, address, command, is_certain }) => {
    const byLine = `by ${user} from ${address} at ${node}${is_certain ? "" : "; the outcome is unknown"}`;
    return { unix_ms, text: commandSentence(command), byLine };
  });
  const all = [...events, ...described].sort((one, other) => other.unix_ms - one.unix_ms);
  rows(part("event-rows"), "event-row", all.slice(0, EVENTS_SHOWN), (row, event) => {
    mark(row, "class", event.is_trouble ? "trouble" : "");
    fillIn(row, { time: moment(event.unix_ms), text: legible(event.text), by: legible(event.byLine ?? "") });
  });
}
