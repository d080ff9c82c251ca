// Polls the node and passes each answer to the scripts that draw it. The page keeps only the last answers.

const ASK_AGAIN_AFTER = 1000;

let overview = null;
let silentSince = null;
/** The reason that the node gives for having no overview, for example while it starts. */
let refusal = null;
/** The last reports that are drawn together with other answers. `load` and `cause` are null after a failed request. */
let load = null;
let cause = null;
let clients = { users: [], connections: [] };
let quotas = { users: [], keyspaces: [] };
let commands = [];

function drawStatus() {
  if (silentSince != null) return drawSummary(describeSilence(), overview?.name);
  if (!overview) return;
  const [isSiteBehind, isIncomplete] = [!overview.site.is_well, part("incomplete").hasChildNodes()];
  drawSummary(withRole(overview), overview.name, { imbalance: load?.imbalance, cause, isSiteBehind, isIncomplete });
}

function describeSilence() {
  const name = overview?.name ?? "The node";
  const retry = overview ? "The page shows the last known state and keeps retrying." : "The page keeps retrying.";
  if (!refusal) return { text: `${name} has not responded since ${clock(silentSince)}.`, remedy: retry };
  const reason = refusal.replace(/^not ready: /, "");
  const text = reason === refusal ? `${name} refuses to show its state.` : `${name} is not ready.`;
  return { text, remedy: `${reason[0].toUpperCase()}${reason.slice(1)}. ${retry}` };
}

function drawCharts() {
  if (load) drawHistory(load.history, "of the cluster; latencies are those of the slowest member");
  else if (overview) drawHistory(overview.history, "of this node only");
}

function draw() {
  drawStatus();
  if (!overview || silentSince != null) return;
  const { name, rack, epoch, uptime_seconds, version, commit } = overview;
  say(part("node"), `${name} in ${rack} · epoch ${epoch} · up ${span(uptime_seconds)} · ${version}+${commit}`);
  sayWithCode(part("site"), legible(overview.site.sentences.join(" ")));
  mark(part("site"), "class", overview.site.is_well ? null : "behind");
  sayWithCode(part("backup"), overview.backup.text ?? "");
  const members = joinMembers(overview.members, load?.members ?? []);
  drawSpread(members);
  drawMembers(members);
  drawCharts();
  drawClients(clients, quotas.users);
  drawKeyspaces(overview.keyspaces, quotas.keyspaces);
  drawEvents(overview.events, commands);
  drawCores(overview.cores);
  drawRepair(overview.healing);
}

/** Continues in a hidden tab, whose title shows trouble. It costs the other members nothing. */
async function pollOverview() {
  try {
    const seen = await ask("/overview");
    // The node came back as another version, which has a page of its own.
    if (overview && (overview.version !== seen.version || overview.commit !== seen.commit)) return location.reload();
    [overview, silentSince] = [seen, null];
  } catch (error) {
    refusal = error.httpStatus ? legible(error.message.trim()) : null;
    silentSince ??= Date.now();
  }
  setTimeout(pollOverview, ASK_AGAIN_AFTER);
  mark(document.body, "class", silentSince == null ? "" : "silent");
  draw();
}

letChoose(drawCharts);
pollOverview();
poll("/cluster/load", 2, "load", (report) => {
  load = report;
  if (report) draw();
});
poll("/cluster/slow", 4, "slow", (report) => {
  cause = report?.cause;
  if (report) drawSlow(report);
  drawStatus();
});
poll("/cluster/clients", 4, "clients", (report) => {
  clients = report ?? clients;
  if (report) draw();
});
poll("/admin/quotas", 4, "quotas", (report) => (quotas = report ?? quotas));
poll("/cluster/hotkeys", 4, "hot", (report) => report && drawHotKeys(report));
poll("/cluster/bigkeys", 10, "big", (report) => report && drawBigKeys(report));
poll("/cluster/commands", 10, "commands", (report) => (commands = report?.commands ?? commands), "Only admins see the commands.");
