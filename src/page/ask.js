// Requests to the node, and the polling of the reports that it collects from all members.

/** In milliseconds. A report takes up to 7 s if a member hangs. */
const ANSWER_WITHIN = 4000;
const REPORT_WITHIN = 12000;
/** A browser opens six connections to a host. Reports that hang must leave some for `/overview` and for look-ups. */
const REPORTS_AT_ONCE_MAX = 4;

let reportsInProgress = 0;
const waitingReports = [];

/** Returns the JSON at `path`. The error of a refusal carries the HTTP status. */
async function ask(path, within = ANSWER_WITHIN) {
  const answer = await fetch(path, { signal: AbortSignal.timeout(within) });
  if (!answer.ok) throw Object.assign(new Error(await answer.text()), { httpStatus: answer.status });
  return answer.json();
}

/** Runs `request` when fewer than `REPORTS_AT_ONCE_MAX` are in progress, in the order of arrival. */
async function inTurn(request) {
  if (reportsInProgress < REPORTS_AT_ONCE_MAX) reportsInProgress++;
  else await new Promise((resume) => waitingReports.push(resume));
  try {
    return await request();
  } finally {
    if (waitingReports.length) waitingReports.shift()();
    else reportsInProgress--;
  }
}

/** The members that are missing from the latest answer of each report. */
const unansweredOf = new Map();

/** Names each member that is missing from any report once, with one sentence for each reason. */
function showUnanswered(name, unanswered) {
  unansweredOf.set(name, unanswered);
  const whyOf = new Map([...unansweredOf.values()].flat().map(({ node, why }) => [node, why.replace(/\.$/, "")]));
  const nodesOf = (reason) => [...whyOf.keys()].filter((node) => whyOf.get(node) === reason).sort();
  const sentences = [...new Set(whyOf.values())].map((reason) => `The reports are incomplete without ${nodesOf(reason).join(", ")}: ${reason}.`);
  sayWithCode(part("incomplete"), legible(sentences.join(" ")));
}

/**
 * Fetches `path` while the tab is visible, with a pause of `seconds` after each answer, and passes the report to `draw`,
 * or null if the request failed. The elements with `data-gap="NAME"` say why there is no report.
 *
 * With `withoutRight`, a refusal for lack of rights ends the polling, and that text is shown.
 */
async function poll(path, seconds, name, draw, withoutRight) {
  const showGap = (text, kind) => {
    for (const note of document.querySelectorAll(`[data-gap=${name}]`)) {
      sayWithCode(note, legible(text));
      mark(note, "class", kind);
    }
  };
  showGap("Loading…", "note");
  for (;;) {
    while (document.hidden) await new Promise((resume) => document.addEventListener("visibilitychange", resume, { once: true }));
    try {
      const report = await inTurn(() => ask(path, REPORT_WITHIN));
      showGap("", "note");
      showUnanswered(name, report.unanswered ?? []);
      draw(report);
    } catch (error) {
      if (withoutRight && [401, 403].includes(error.httpStatus)) return showGap(withoutRight, "note");
      showGap(`Not up to date: ${path}: ${error.message.trim()}`, "warning");
      draw(null);
    }
    await new Promise((resume) => setTimeout(resume, 1000 * seconds));
  }
}
