// The table of keyspaces with their quotas, and the choice of a keyspace in the forms.

function drawKeyspaces(keyspaces, quotas) {
  rows(part("keyspace-rows"), "keyspace-row", keyspaces, (row, keyspace) => {
    const of = (value, text) => (value == null ? "–" : `${keyspace.is_estimate && value ? "~" : ""}${text(value)}`);
    const ratio = keyspace.compression_ratio == null ? "–" : `${keyspace.compression_ratio.toFixed(1)} ×`;
    const limit = quotas.find(({ name }) => name === keyspace.name);
    const used = limit?.bytes == null ? "" : `${percent(limit.bytes / limit.bytes_max)} of `;
    const quota = limit ? used + bytes(limit.bytes_max) : "–";
    mark(slot(row, "quota"), "class", limit && limit.bytes_max <= limit.bytes ? "warning" : "");
    fillIn(row, { name: keyspace.name, keys: of(keyspace.keys, count), size: of(keyspace.bytes, bytes), quota, ratio });
  });

  const names = keyspaces.map(({ name }) => name);
  for (const select of [part("keyspace"), part("browsed-keyspace")]) {
    if ([...select.children].map((option) => option.value).join() === names.join()) continue;
    const selected = select.value || "default";
    select.replaceChildren(...names.map((name) => new Option(name, name, false, name === selected)));
  }
}
