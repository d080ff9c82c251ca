// Writing into the page so that nothing flickers: what stays the same is not touched.

const part = (name) => document.getElementById(name);

/** Shows `text` in `element`. */
function say(element, text) {
  if (element.textContent !== String(text)) element.textContent = text;
}

/** Shows a sentence of the node, with the parts between backticks as code. */
function sayWithCode(element, text) {
  if (element.dataset.said === text) return;
  element.dataset.said = text;
  const code = (words) => Object.assign(document.createElement("code"), { textContent: words });
  element.replaceChildren(...text.split(/`([^`]+)`/).map((words, index) => (index % 2 ? code(words) : words)).filter(Boolean));
}

/** Gives `element` an attribute, or takes it away where `value` is null. */
function mark(element, name, value) {
  if (value == null) element.removeAttribute(name);
  else if (element.getAttribute(name) !== String(value)) element.setAttribute(name, value);
}

/** One copy of the template `name` in `parent` for each of `items`; `fill` writes an item into its copy. */
function rows(parent, name, items, fill) {
  const template = part(name).content.firstElementChild;
  items.forEach((item, place) => fill(parent.children[place] ?? parent.appendChild(template.cloneNode(true)), item));
  while (items.length < parent.children.length) parent.lastElementChild.remove();
}

const slot = (row, name) => row.querySelector(`[data-is=${name}]`);

/** Writes texts to where `row` has a `data-is` of their name. */
function fillIn(row, texts) {
  for (const [name, text] of Object.entries(texts)) say(slot(row, name), text);
}

/** Fills a bar up to `share` of its width. */
function fillBar(bar, share) {
  mark(bar, "aria-valuenow", Math.round(100 * share));
  bar.style.setProperty("--share", share);
}

const count = (number) => Math.round(number).toLocaleString("en");
/** A rate, which is never rounded to 0. */
const rate = (number) => (0 < number && number < 9.95 ? (number < 0.1 ? "<0.1" : number.toFixed(1)) : count(number));
const percent = (share) => `${Math.round(100 * share)} %`;
const plural = (number, one) => `${count(number)} ${one}${number === 1 ? "" : "s"}`;

/** Microseconds for people. */
function duration(micros) {
  if (micros == null) return "–";
  const [number, unit] = micros < 1e3 ? [micros, "µs"] : micros < 1e6 ? [micros / 1e3, "ms"] : [micros / 1e6, "s"];
  return `${number < 10 ? number.toFixed(1) : Math.round(number)} ${unit}`;
}

/** The histograms end at one second, so a percentile of that value is only a lower bound. */
const percentile = (micros) => (1e6 <= micros ? "> 1 s" : duration(micros));

function bytes(number) {
  const unit = Math.min(Math.floor(Math.log2(Math.max(number, 1)) / 10), 4);
  return `${(number / 2 ** (10 * unit)).toFixed(unit && number < 100 * 2 ** (10 * unit) ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][unit]}`;
}

function span(seconds) {
  const [long, short, units] =
    seconds < 3600 ? [60, 1, ["min", "s"]] : seconds < 86400 ? [3600, 60, ["h", "min"]] : [86400, 3600, ["d", "h"]];
  const [first, second] = [Math.floor(seconds / long), Math.floor((seconds % long) / short)];
  return [first && `${first} ${units[0]}`, (second || !first) && `${second} ${units[1]}`].filter(Boolean).join(" ");
}

const clock = (millis) => new Date(millis).toLocaleTimeString("en-GB");

/** The time of day, with the date unless it is today. */
function moment(millis) {
  const date = new Date(millis);
  return date.toDateString() === new Date().toDateString() ? clock(millis) : date.toLocaleString("en-GB");
}

const hexOf = (base64) => [...atob(base64)].map((byte) => byte.charCodeAt(0).toString(16).padStart(2, "0")).join("");

/** Text, with escapes for the characters that would be invisible or would reorder the line; or hexadecimal digits. */
const legible = (text, base64) =>
  text?.replace(/[^\P{C}\n\t\u200d]/gu, (odd) => `\\u{${odd.codePointAt(0).toString(16)}}`) ?? `0x${hexOf(base64)}`;
