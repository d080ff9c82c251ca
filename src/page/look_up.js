// A key looked up: its replicas, and the versions that each of them holds.

/** The key's bytes for a query: text as it was typed, or base64. */
const queried = (key, base64) =>
  base64 == null ? encodeURIComponent(key) : [...atob(base64)].map((byte) => "%" + byte.charCodeAt(0).toString(16).padStart(2, "0")).join("");

const VERDICTS = { holds: "●", deleted: "●", nothing: "○" };

/** Asks for a key, and shows the answer. */
async function lookUp(keyspace, key) {
  const said = part("whereabouts");
  try {
    const found = await ask(`/key?keyspace=${encodeURIComponent(keyspace)}&key=${key}`);
    const verdict = found.do_agree ? "All replicas that responded hold the same version." : "The replicas differ; a read or background repair will reconcile them.";
    say(said, `Token ${found.token.slice(0, 8)}…, virtual node ${found.vnode}. ${verdict}`);
    markReplicas(found.replicas.map(({ node }) => node));
    rows(part("holding-rows"), "holding-row", found.replicas, drawHolding);
  } catch (error) {
    say(said, error.message.trim());
    markReplicas([]);
    part("holding-rows").replaceChildren();
  }
}

function drawHolding(row, { node, state, digest, versions }) {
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

part("look-up-form").addEventListener("submit", (event) => {
  event.preventDefault();
  lookUp(part("keyspace").value, queried(part("key").value));
});

/** Looks up a key from one of the lists, and moves the focus and the view to the answer. */
function jumpToKey(keyspace, text, base64) {
  part("keyspace").value = keyspace;
  part("key").value = text ?? "";
  part("look-up-form").querySelector("button").focus({ preventScroll: true });
  part("look-up").scrollIntoView({ block: "center" });
  lookUp(keyspace, queried(text, base64));
}
