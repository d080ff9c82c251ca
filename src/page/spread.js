// The picture of where load and data are: one column for each member, grouped by rack.
//
// The member's share of the requests rises above its name, and its share of the data hangs below. A dashed line marks its
// fair share, which is proportional to the keys that it has a replica of. Shares count only the members that answered.

/** The names of the members that hold the key that was looked up. */
let replicaNames = [];

function drawSpread(members) {
  const uses = members.map((member) => member.memberUse).filter(Boolean);
  const total = (of) => uses.reduce((sum, use) => sum + of(use), 0);
  const shareBy = (of) => {
    const all = total(of);
    return (use) => (use && all ? of(use) / all : 0);
  };
  const fairShare = shareBy((use) => use.kept_share);
  const halves = Object.entries({ requests: (use) => use.requests_per_second, data: (use) => use.disk_bytes }).map(([name, of]) => {
    const shareOf = shareBy(of);
    // A balanced cluster fills two thirds of the height, so that an excess has space to show.
    const scale = Math.max(...uses.map((use) => Math.max(shareOf(use), 1.5 * fairShare(use))), Number.EPSILON);
    return [name, shareOf, scale];
  });

  const drawColumn = (column, member) => {
    const use = member.memberUse;
    mark(column, "class", conditionOf(member));
    mark(column, "data-node", member.name);
    for (const [name, shareOf, scale] of halves) {
      const half = slot(column, name).parentElement;
      half.style.setProperty("--share", shareOf(use) / scale);
      half.style.setProperty("--fair", fairShare(use) / scale);
      mark(half, "data-unknown", use ? null : "");
      say(slot(column, name), use ? percent(shareOf(use)) : member.is_out_of_reach ? "✕" : "?");
    }
    fillIn(column, { name: member.name });
    const shares = halves.map(([name, shareOf]) => `${percent(shareOf(use))} of the ${name}`).join(", ");
    mark(column, "title", `${member.name} ${member.state}${use ? `: ${shares}; its fair share is ${percent(fairShare(use))}` : ""}`);
  };
  rows(part("racks"), "rack", [...new Set(members.map(({ rack }) => rack))], (group, rack) => {
    const own = members.filter((member) => member.rack === rack);
    group.style.setProperty("--members", own.length);
    fillIn(group, { rack });
    rows(group.querySelector("ul"), "column", own, drawColumn);
  });
  say(part("rate"), uses.length ? count(total((use) => use.requests_per_second)) : "–");
  say(part("stored"), uses.length ? bytes(total((use) => use.disk_bytes)) : "–");
  markReplicas(replicaNames);
}

function markReplicas(names) {
  replicaNames = names;
  for (const column of part("racks").querySelectorAll("[data-node]")) {
    mark(column, "data-replica", names.includes(column.getAttribute("data-node")) ? "" : null);
  }
}
