// The key browser: lists the keys of a keyspace by prefix, and shows the values of one. Both are only ever set as text.

const KEYS_LISTED = 50;
const KEYS_KEPT_MAX = 1000;
/** A rare prefix yields many empty pages; after so many the user decides whether to go on. */
const PAGES_IN_A_ROW_MAX = 20;

/** The current listing. The answers of an earlier one are dropped. */
let listing = null;
let chosenKey = null;

async function listMore(own) {
  const wanted = own.keys.length + KEYS_LISTED;
  part("more-keys").replaceChildren();
  say(part("listed"), "Reading…");
  try {
    for (let pages = 0; own.cursor != null && own.keys.length < wanted && pages < PAGES_IN_A_ROW_MAX; pages++) {
      const page = await ask(`/keys?keyspace=${own.keyspace}&prefix=${encodeURIComponent(own.prefix)}&cursor=${own.cursor}`);
      if (listing !== own) return;
      own.keys.push(...page.keys);
      own.cursor = page.cursor;
    }
    say(part("listed"), `${plural(own.keys.length, "key")}${own.cursor == null ? "" : " so far"}, in no particular order.`);
  } catch (error) {
    if (listing !== own) return;
    own.cursor = null;
    say(part("listed"), error.message.trim());
  }
  rows(part("key-rows"), "key-row", own.keys, (row, { key, key_base64 }) => {
    fillIn(row, { key: legible(key, key_base64) });
    row.firstElementChild.onclick = () => showValues(own.keyspace, queried(key, key_base64));
  });
  const hasMore = own.cursor != null && own.keys.length < KEYS_KEPT_MAX;
  rows(part("more-keys"), "more-button", hasMore ? [own] : [], (button) => (button.onclick = () => listMore(own)));
}

async function showValues(keyspace, key) {
  const own = (chosenKey = {});
  const { values, ...found } = await ask(`/values?keyspace=${keyspace}&key=${key}`).catch((error) => ({ error, values: [] }));
  if (chosenKey !== own) return;
  const state = values.length > 1 ? `${values.length} siblings` : values.length ? "1 value" : "not found";
  say(part("chosen-key"), found.error?.message.trim() ?? `${legible(found.key, found.key_base64)}: ${state}`);
  rows(part("value-rows"), "value-row", values, (row, { value, value_base64, bytes: size, expires_at }) => {
    const shown = value == null ? atob(value_base64).length : new TextEncoder().encode(value).length;
    const expiry = expires_at == null ? "does not expire" : `expires ${new Date(expires_at).toLocaleString("en-GB")}`;
    const about = [bytes(size), value == null && "binary", shown < size && `the first ${bytes(shown)} are shown`, expiry];
    fillIn(row, { about: about.filter(Boolean).join(", "), value: legible(value, value_base64) });
  });
}

part("browse-form").addEventListener("submit", (event) => {
  event.preventDefault();
  listing = { keyspace: part("browsed-keyspace").value, prefix: part("prefix").value, cursor: "0", keys: [] };
  chosenKey = null;
  say(part("chosen-key"), "");
  part("value-rows").replaceChildren();
  listMore(listing);
});
