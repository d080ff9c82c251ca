// The sentences at the top: the cluster's status, an imbalance, and the cause of slow requests.

/** The summary, whose sentence begins with the role if the cluster is one of several sites. */
function withRole({ summary, site: { role, term, links } }) {
  if (role === "primary" && term === 0 && links.length === 0) return summary;
  const name = { primary: "Primary", paused: "Primary", fenced: "Former primary" }[role] ?? "Standby";
  return { ...summary, text: `${name}. ${summary.text}` };
}

/** The node's "All is well" is only about the members, so the page withdraws it above each of its own `warnings`. */
function withWarnings(text, warnings) {
  if (!warnings.length) return text;
  const list = new Intl.ListFormat("en-GB").format(warnings);
  return text.replace(/All is well: (.)([^.]*)/, (_, first, rest) => `${first.toUpperCase()}${rest}, but ${list}`);
}

function drawSummary(summary, nodeName, { imbalance, cause, isSiteBehind, isIncomplete } = {}) {
  const { is_well, remedy, moving, is_only_moving, others = [] } = summary;
  const blamed = cause?.kind === "none" ? null : cause;
  const isFine = is_well || is_only_moving;
  const warnings = [
    isSiteBehind && "a standby is not up to date",
    blamed && "some requests were slow",
    imbalance && "the load is uneven",
    isIncomplete && "some reports are incomplete",
  ].filter(Boolean);
  const [text, isCalm] = [withWarnings(summary.text, warnings), isFine && !warnings.length];
  mark(part("summary"), "class", is_only_moving ? "moving" : isCalm ? "well" : isFine ? "strained" : "unwell");
  mark(part("moved"), "hidden", moving ? null : "");
  if (moving) fillBar(part("moved"), moving.done_percent / 100);
  sayWithCode(part("sentence"), text);
  sayWithCode(part("remedy"), remedy ?? "");
  rows(part("others"), "other-problem", others, (row, other) => sayWithCode(row, `${other.text} ${other.remedy}`));
  sayWithCode(part("imbalance"), imbalance ?? "");
  sayWithCode(part("blame"), legible(blamed?.text ?? ""));
  sayWithCode(part("blame-remedy"), legible(blamed?.remedy ?? ""));
  document.title = `${isCalm ? "" : "▲ "}${nodeName ? `${nodeName} · ` : ""}rondo`;

  // A screen reader announces the sentences only when more than a number has changed.
  const all = [text, imbalance, blamed?.text].filter(Boolean).join(" ").replaceAll("`", "");
  const words = (sentences) => sentences.replace(/(?<![\w-])[\d.,]+/g, "");
  if (words(part("spoken").textContent) !== words(all)) say(part("spoken"), all);
}
