// The rankings of keys: by requests, by bytes, by size and by siblings.

const RANKED_KEYS_SHOWN = 6;

/** Like `rows`, for items with a `key`, which a click looks up. The rows stay as they are while the user points at a key. */
function keyRows(parent, name, items, fill) {
  if (parent.querySelector("button:enabled:is(:hover, :focus-visible)")) return;
  rows(parent, name, items, (row, item) => {
    const { keyspace, text, base64, is_cut } = item.key;
    const button = slot(row, "key");
    fillIn(row, { keyspace, key: base64 == null ? "hidden" : legible(text, base64) + (is_cut ? "…" : "") });
    mark(button, "class", base64 == null ? "key withheld" : "key");
    mark(button, "disabled", base64 == null || is_cut ? "" : null);
    button.onclick = () => jumpToKey(keyspace, text, base64);
    fill(row, item);
  });
}

/** `measure` returns the length of an item's bar, from 0 to 1, and its figure. */
function drawRanking(name, items, measure) {
  keyRows(part(name), "ranked-key", items.slice(0, RANKED_KEYS_SHOWN), (row, item) => {
    const [share, figure] = measure(item);
    row.style.setProperty("--share", share);
    fillIn(row, { figure });
  });
}

function drawHotKeys({ by_requests, by_bytes }) {
  const rateIn = (unit) => ({ per_second, share }) => [share, `${unit(per_second)}/s · ${percent(share)}`];
  drawRanking("hot-keys", by_requests, rateIn(rate));
  drawRanking("heavy-keys", by_bytes, rateIn((number) => bytes(Math.max(number, 1))));
}

function drawBigKeys({ is_running, share_done, searched_unix_ms, unreadable, by_size, by_siblings }) {
  const progress = is_running ? `, running, ${percent(share_done)} done` : share_done < 1 ? `, stopped at ${percent(share_done)}` : "";
  const skipped = unreadable ? `; it skipped ${count(unreadable)} damaged keys or ranges` : "";
  const search = `Search of ${moment(searched_unix_ms)}${progress}${skipped}.`;
  sayWithCode(part("searched"), searched_unix_ms == null ? "No search yet: `rondo bigkeys` starts one." : search);
  drawRanking("large-keys", by_size, (item) => [item.bytes / by_size[0].bytes, bytes(item.bytes)]);
  drawRanking("sibling-keys", by_siblings, (item) => [item.siblings / by_siblings[0].siblings, `${count(item.siblings)} · ${bytes(item.bytes)}`]);
}
