// The cores of the node that serves the page, and the progress of its repair.

function drawCores(cores) {
  rows(part("core-rows"), "core-row", cores, (row, core) => {
    fillBar(row.querySelector(".bar"), core.busy_share);
    mark(row.querySelector(".bar"), "aria-label", `Load of core ${core.shard}`);
    const rate = `${count(core.requests_per_second)}/s · ${plural(core.connections, "connection")}`;
    fillIn(row, { name: core.shard, load: percent(core.busy_share), rate });
  });
}

function drawRepair({ behind, comparisons, comparisons_left, ...healed }) {
  say(part("behind"), behind ?? "In sync: this node has compared all its data with the reachable replicas.");
  part("compared").hidden = !comparisons_left;
  fillBar(part("compared"), 1 - comparisons_left / Math.max(comparisons, 1));
  const facts = [
    ["fetched from other replicas", `${plural(healed.objects_taken_over, "object")}, ${bytes(healed.bytes_taken_over)}`],
    ["hints for unreachable replicas", bytes(healed.hint_bytes)],
  ];
  rows(part("healed"), "fact", facts, (row, [name, value]) => fillIn(row, { name, value }));
}
