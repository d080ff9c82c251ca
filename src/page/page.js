// Asks the node how it is, again and again, and shows what has changed. It keeps nothing but the last answers.

const ASK_AGAIN_AFTER = 1000;
const ANSWER_WITHIN = 4000;

let ring = null;
let last = null;
let silentSince = null;

async function ask(path) {
  const answer = await fetch(path, { signal: AbortSignal.timeout(ANSWER_WITHIN) });
  if (!answer.ok) throw new Error(await answer.text());
  return answer.json();
}

/** How the cluster is. Read aloud only when more than a number has changed. */
function drawSummary({ is_well, text, remedy }) {
  const spoken = part("spoken");
  const words = (text) => text.replace(/[\d.,]+/g, "");
  if (words(spoken.textContent) !== words(text)) spoken.textContent = text;
  mark(part("summary"), "class", is_well ? "well" : "unwell");
  say(part("sentence"), text);
  say(part("remedy"), remedy ?? "");
  document.title = `${is_well ? "" : "▲ "}${last ? `${last.name} · ` : ""}rondo`;
}

function drawMembers(members) {
  rows(part("member-rows"), "member-row", members, (row, member) => {
    colour(row, ring, member.name);
    mark(row, "class", member.is_out_of_reach ? "away" : member.state === "answers" ? "" : "ailing");
    const of = (value, text) => (value == null || member.is_out_of_reach ? "–" : text(value));
    fillIn(row, {
      name: member.name,
      rack: member.rack,
      state: member.state,
      rate: of(member.requests_per_second, count),
      in_flight: of(member.in_flight, count),
      clock: of(member.clock_ahead_millis, (millis) => `${millis < 0 ? "−" : "+"}${Math.abs(millis)} ms`),
      owns: `${((100 * ring.nodes.find((node) => node.name === member.name).owned_vnodes) / ring.vnodes).toFixed(1)} %`,
    });
    row.dataset.node = member.name;
    part("teeth").querySelector(`[data-node="${CSS.escape(member.name)}"]`).classList.toggle("away", member.is_out_of_reach);
  });
  const there = members.filter((member) => !member.is_out_of_reach);
  say(part("rate"), count(there.reduce((sum, member) => sum + (member.requests_per_second ?? 0), 0)));
  const words = `${plural(ring.vnodes, "virtual node")} of ${plural(members.length, "member")} in ${plural(racksOf(ring).length, "rack")}`;
  say(part("ring-words"), `${words}; ${there.length === members.length ? "all reachable" : `${there.length} reachable`}`);
}

function drawKeyspaces(keyspaces) {
  rows(part("keyspace-rows"), "keyspace-row", keyspaces, (row, keyspace) => {
    const of = (value, text) => (value == null ? "–" : `${keyspace.is_estimate ? "~" : ""}${text(value)}`);
    const ratio = keyspace.compression_ratio == null ? "–" : `${keyspace.compression_ratio.toFixed(1)} ×`;
    fillIn(row, { name: keyspace.name, keys: of(keyspace.keys, count), size: of(keyspace.bytes, bytes), ratio });
  });
}

function drawCores(cores) {
  rows(part("core-rows"), "core-row", cores, (row, core) => {
    fillBar(row.querySelector(".bar"), core.busy_share);
    mark(row.querySelector(".bar"), "aria-label", `Load of core ${core.shard}`);
    const rate = `${count(core.requests_per_second)}/s · ${plural(core.connections, "connection")}`;
    fillIn(row, { name: core.shard, load: `${Math.round(100 * core.busy_share)} %`, rate });
  });
}

function drawHealing({ behind, comparisons, comparisons_left, ...healed }) {
  say(part("behind"), behind ?? "In sync: this node has compared all its data with the reachable replicas.");
  part("compared").hidden = !comparisons_left;
  fillBar(part("compared"), 1 - comparisons_left / Math.max(comparisons, 1));
  const facts = [
    ["fetched from other replicas", `${plural(healed.objects_taken_over, "object")}, ${bytes(healed.bytes_taken_over)}`],
    ["hints for unreachable replicas", bytes(healed.hint_bytes)],
  ];
  rows(part("healed"), "fact", facts, (row, [name, value]) => fillIn(row, { name, value }));
}

function draw() {
  say(part("node"), `${last.name} in ${last.rack} · epoch ${last.epoch} · up ${span(last.uptime_seconds)} · ${last.version}+${last.commit}`);
  drawSummary(last.summary);
  say(part("backup"), last.backup.text ?? "");
  drawMembers(last.members);
  drawHistory(last.history);
  drawKeyspaces(last.keyspaces);
  drawCores(last.cores);
  drawHealing(last.healing);
  rows(part("event-rows"), "event-row", last.events, (row, event) => {
    mark(row, "class", event.is_trouble ? "trouble" : "");
    fillIn(row, { time: clock(event.unix_ms), text: event.text });
  });
}

async function look() {
  try {
    const seen = await ask("/overview");
    // The node came back as another version, which has a page of its own.
    if (last && (last.version !== seen.version || last.commit !== seen.commit)) return location.reload();
    if (ring?.fingerprint !== seen.ring_fingerprint) {
      ring = await ask("/ring");
      drawRing(ring);
      for (const select of [part("keyspace"), part("browsed-keyspace")]) {
        const chosen = select.value || "default";
        select.replaceChildren(...ring.keyspaces.map(({ name }) => new Option(name, name, false, name === chosen)));
      }
    }
    // A core that is too busy to tell is no reason to show nothing else.
    drawHotKeys(await ask("/hotkeys").catch(() => ({ keys: [] })));
    [last, silentSince] = [seen, null];
    mark(document.body, "class", "");
    draw();
  } catch (error) {
    silentSince ??= Date.now();
    mark(document.body, "class", "silent");
    const text = `${last?.name ?? "The node"} has not responded since ${clock(silentSince)}.`;
    drawSummary({ is_well: false, text, remedy: "The page shows the last known state and keeps retrying." });
  }
  setTimeout(look, ASK_AGAIN_AFTER);
}

/** Shows what of the ring is the node's whose row is pointed at. */
function pointOut(event) {
  const name = event.target.closest?.("#member-rows tr")?.dataset.node;
  for (const path of part("teeth").children) path.classList.toggle("faded", name != null && path.dataset.node !== name);
}

["pointerover", "focusin"].forEach((kind) => document.addEventListener(kind, pointOut));
letChoose(() => last && drawHistory(last.history));
look();
