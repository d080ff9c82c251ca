// A key looked up: where it lives on the ring, and what each of its replicas says that it holds.

/** The key's bytes for a query: text as it was typed, or base64. */
const queried = (key, base64) =>
  base64 == null ? encodeURIComponent(key) : [...atob(base64)].map((byte) => "%" + byte.charCodeAt(0).toString(16).padStart(2, "0")).join("");

const HOT_KEYS_SHOWN = 6;
const VERDICTS = { holds: "●", deleted: "●", nothing: "○" };

/** Asks for a key, and shows the answer. */
async function lookUp(keyspace, key) {
  const said = part("whereabouts");
  try {
    const found = await ask(`/key?keyspace=${encodeURIComponent(keyspace)}&key=${key}`);
    const verdict = found.do_agree ? "All replicas that responded hold the same version." : "The replicas differ; a read or background repair will reconcile them.";
    say(said, `Token ${found.token.slice(0, 8)}…, virtual node ${found.vnode}. ${verdict}`);
    drawPointer(found);
    rows(part("holding-rows"), "holding-row", found.replicas, drawHolding);
  } catch (error) {
    say(said, error.message.trim());
    part("pointer").replaceChildren();
    part("holding-rows").replaceChildren();
  }
}

function drawHolding(row, { node, state, digest, versions }) {
  colour(row, ring, node);
  const version = ({ written_unix_ms, written_by, value_bytes, expires_unix_ms }) =>
    `${value_bytes == null ? "deleted" : bytes(value_bytes)}, ${new Date(written_unix_ms).toLocaleString("en-GB")} by ${written_by}` +
    (expires_unix_ms == null ? "" : `, until ${new Date(expires_unix_ms).toLocaleString("en-GB")}`);
  fillIn(row, {
    name: node,
    state: `${VERDICTS[state] ?? "✕"} ${state}`,
    versions: versions.map(version).join("; "),
    digest: digest?.slice(0, 6) ?? "",
  });
}

/** A hand on the ring that shows the key, with a dot on the band of each replica. */
function drawPointer({ vnode, replicas }) {
  const turn = (vnode + 0.5) / ring.vnodes;
  const shape = (name, attributes) => {
    const element = document.createElementNS("http://www.w3.org/2000/svg", name);
    Object.entries(attributes).forEach(([attribute, value]) => element.setAttribute(attribute, value));
    return element;
  };
  const dots = replicas.map(({ node }) => {
    const [inner, outer] = bandOf(ring, ring.nodes.find((known) => known.name === node));
    const [cx, cy] = at((inner + outer) / 2, turn).split(" ");
    const dot = shape("circle", { cx, cy, r: 7 });
    colour(dot, ring, node);
    return dot;
  });
  part("pointer").replaceChildren(shape("path", { d: `M${at(BAND_INNER - 16, turn)}L${at(BAND_OUTER + 8, turn)}` }), ...dots);
}

part("look-up-form").addEventListener("submit", (event) => {
  event.preventDefault();
  lookUp(part("keyspace").value, queried(part("key").value));
});

/** The keys that clients ask this node for most; a click looks them up. Nothing moves while somebody chooses. */
function drawHotKeys({ keys }) {
  const list = part("hot-keys");
  if (list.matches(":hover, :focus-within")) return;
  rows(list, "hot-key", keys.slice(0, HOT_KEYS_SHOWN), (row, { keyspace, key, key_base64, share }) => {
    fillIn(row, { key: key ?? `${key_base64} (base64)`, share: `${Math.round(100 * share)} %` });
    row.firstElementChild.onclick = () => lookUp(keyspace, queried(key, key_base64));
  });
}
