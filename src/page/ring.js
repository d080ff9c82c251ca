// The ring: one tooth for each virtual node, in the colour of its owner, on the band of the owner's rack.
//
// Replicas of a key are its owner and whoever comes next: where the bands take turns, racks do too.

const BAND_INNER = 158;
const BAND_OUTER = 240;
const BANDS_MAX = 8;
/** Hues that differ for everybody, far apart first; racks get them in order. */
const HUES = [258, 72, 165, 345, 205, 120, 300, 30];

const racksOf = (ring) => [...new Set(ring.nodes.map((node) => node.rack))].sort();

/** Colours the things that stand for a node: its rack has the hue, and nodes of one rack differ in lightness. With one rack each node has a hue. */
function colour(element, ring, name) {
  const node = ring.nodes.find((node) => node.name === name);
  if (!node) return;
  const racks = racksOf(ring);
  const siblings = racks.length < 2 ? [node] : ring.nodes.filter((other) => other.rack === node.rack);
  const hue = racks.length < 2 ? ring.nodes.indexOf(node) : racks.indexOf(node.rack);
  element.style.setProperty("--hue", HUES[hue % HUES.length] + 17 * Math.floor(hue / HUES.length));
  element.style.setProperty("--shade", siblings.length < 2 ? 0 : siblings.indexOf(node) / (siblings.length - 1) - 0.5);
}

/** Inner and outer radius of a node's teeth. */
function bandOf(ring, node) {
  const racks = racksOf(ring);
  const bands = Math.min(racks.length, BANDS_MAX);
  const width = (BAND_OUTER - BAND_INNER) / bands;
  const outer = BAND_OUTER - (racks.indexOf(node.rack) % bands) * width;
  return [outer - width + 2, outer - 2];
}

/** A point on the ring; the first virtual node begins at the top. */
function at(radius, turn) {
  const angle = 2 * Math.PI * (turn - 0.25);
  return `${(radius * Math.cos(angle)).toFixed(2)} ${(radius * Math.sin(angle)).toFixed(2)}`;
}

function drawRing(ring) {
  const teeth = ring.nodes.map((node, index) => {
    const [inner, outer] = bandOf(ring, node);
    const path = document.createElementNS("http://www.w3.org/2000/svg", "path");
    const tooth = (owner, vnode) => {
      const turn = (vnode + 0.5) / ring.vnodes;
      return owner === index ? `M${at(inner, turn)}L${at(outer, turn)}` : "";
    };
    path.setAttribute("d", ring.owners.map(tooth).join(""));
    path.setAttribute("stroke-width", ((2 * Math.PI * (inner + outer)) / 2 / ring.vnodes) * 0.72);
    path.dataset.node = node.name;
    colour(path, ring, node.name);
    return path;
  });
  part("teeth").replaceChildren(...teeth);
}
