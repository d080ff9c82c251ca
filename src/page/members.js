// The table of members.

/** A disk that is full within so many seconds is marked. */
const DISK_FULL_SOON = 3 * 86400;

const inNaturalOrder = new Intl.Collator("en", { numeric: true }).compare;

/** Sorts the members of `/overview` by rack and name, and gives each its `memberUse` from `/cluster/load`, if it has one. */
function joinMembers(members, uses) {
  const useOf = (member) => (member.is_out_of_reach ? null : uses.find(({ name }) => name === member.name));
  const joined = members.map((member) => ({ ...member, memberUse: useOf(member) }));
  return joined.sort((one, other) => inNaturalOrder(one.rack, other.rack) || inNaturalOrder(one.name, other.name));
}

const conditionOf = (member) => (member.is_out_of_reach ? "away" : member.state === "answers" ? "" : "ailing");

/** The texts of the columns that come from `/cluster/load`. */
function describeUse(use) {
  if (!use) return { p99: "–", cpu: "–", core: "", memory: "–", bound: "", disk: "–", free: "", full: "", keeps: "–" };
  const core = percent(use.busiest_core_share);
  return {
    p99: percentile(use.p99_micros),
    cpu: percent(use.cpu_share),
    core: core === percent(use.cpu_share) ? "" : `busiest core ${core}`,
    memory: bytes(use.memory_bytes),
    bound: `of ${bytes(use.memory_bound_bytes)}`,
    disk: bytes(use.disk_bytes),
    free: `(${bytes(use.disk_free_bytes)} free)`,
    full: use.disk_full_in_seconds == null ? "" : `full in ${span(use.disk_full_in_seconds)}`,
    keeps: percent(use.kept_share),
  };
}

function drawMembers(members) {
  rows(part("member-rows"), "member-row", members, (row, member) => {
    const use = member.memberUse;
    const of = (value, text) => (value == null || member.is_out_of_reach ? "–" : text(value));
    mark(row, "class", conditionOf(member));
    mark(row, "data-node", member.name);
    mark(slot(row, "full"), "class", (use?.disk_full_in_seconds ?? Infinity) < DISK_FULL_SOON ? "warning" : "");
    fillIn(row, {
      name: member.name,
      rack: member.rack,
      state: member.state,
      rate: of((use ?? member).requests_per_second, count),
      in_flight: of(member.in_flight, count),
      clock: of(member.clock_ahead_millis, (millis) => `${millis < 0 ? "−" : "+"}${Math.abs(millis)} ms`),
      ...describeUse(use),
    });
  });
}
