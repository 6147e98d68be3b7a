// Asks for status.json once a second and shows it. Values only ever become text nodes.
"use strict";

const INTERVAL_MS = 1000;
const ANSWER_LIMIT_MS = 3000;
const WINDOW_MS = 120_000;
const NONE = "\u2013";

/** The points of the plots, oldest first. A point without figures is a gap. */
const points = [];
let previous = null;
let answeredAt = null;

const byId = (id) => document.getElementById(id);
const count = (number) => (number == null ? NONE : Math.round(number).toLocaleString("en-US"));
const short = (number, digits = 3) => String(Number(number.toPrecision(digits)));
const plural = (number, noun) => `${number} ${noun}${number === 1 ? "" : "s"}`;
const clock = (unixMs) => new Date(unixMs).toLocaleTimeString([], { hourCycle: "h23" });

function bytes(number) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  for (; number >= 1000 && unit < units.length - 1; unit++) number /= 1024;
  return `${short(number)}\u00a0${units[unit]}`;
}

function duration(seconds) {
  if (seconds == null) return NONE;
  if (seconds < 1) return `${short(seconds * 1000, 2)}\u00a0ms`;
  if (seconds < 120) return `${Math.round(seconds)}\u00a0s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)}\u00a0min`;
  return `${Math.round(seconds / 3600)}\u00a0h`;
}

function element(tag, attributes, ...children) {
  const made = ["svg", "path"].includes(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag)
    : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) made.setAttribute(name, value);
  made.append(...children);
  return made;
}

/** Replaces only the children that differ, so that selected text stays selected. */
function fill(parent, ...children) {
  const wanted = children.map((it) => (typeof it === "string" ? new Text(it) : it));
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
  wanted.forEach((child, place) => {
    const old = parent.childNodes[place];
    if (!old) parent.append(child);
    else if (!old.cloneNode().isEqualNode(child.cloneNode())) old.replaceWith(child);
    else if (child.nodeType === Node.ELEMENT_NODE) fill(old, ...child.childNodes);
  });
}

function showVerdict(status, headline, detail, problems) {
  document.body.dataset.status = status;
  document.title = `${headline} \u00b7 ${byId("database").textContent}`;
  fill(byId("headline"), headline);
  fill(byId("detail"), detail);
  const sentence = ({ text }) => {
    const parts = `${text[0].toUpperCase()}${text.slice(1)}.`.split("`");
    return element("li", {}, ...parts.map((it, at) => (at % 2 ? element("code", {}, it) : it)));
  };
  fill(byId("problems"), ...problems.map(sentence));
}

/** The sentence about a pair's arbiter, with a space before it. */
function arbitration({ arbiter }) {
  if (arbiter == null) return "";
  const { address, ready, alone, alone_since_unix_ms: since } = arbiter;
  if (alone != null) {
    const time = since == null ? "" : ` since ${clock(since)}`;
    return ` Node ${alone} has run without its peer${time}, so another failure stops the pair.`;
  }
  return ` The arbiter${address == null ? "" : ` at ${address}`} is ${ready ? "" : "not "}ready.`;
}

function verdict(facts) {
  const [headline, detail] = condition(facts);
  return [headline, detail + arbitration(facts)];
}

function condition(facts) {
  const subject = facts.node == null ? "The database" : "This node";
  if (facts.status === "down") {
    return ["Cannot commit", `${subject} cannot commit: ${facts.reason}.`];
  }
  const problems = plural(facts.problems.length, "problem");
  const headline = facts.status === "ok" ? "Healthy" : `Working, with ${problems}`;
  if (facts.node == null) return [headline, "The database is standalone and can commit."];
  if (facts.can_lose === 0) return [headline, "The cluster cannot lose another node."];
  return [headline, `The cluster can lose ${plural(facts.can_lose, "more node")}.`];
}

function storageCell({ storage, storage_since_unix_ms: since }) {
  if (storage === "memory") return ["faint", "no disk"];
  if (storage === "ok") return ["", "ok"];
  const from = since == null ? [] : [element("small", {}, `since ${clock(since)}`)];
  return ["bad", storage, ...from];
}

function memoryCell({ used_bytes: used, allowed_bytes: allowed }) {
  const share = allowed ? Math.min(1, used / allowed) : 0;
  const level = element("span", {});
  level.style.width = `${Math.round(100 * share)}%`;
  const bar = element("span", { class: "bar" }, level);
  return [share >= 0.9 ? "warn" : "", `${bytes(used)} of ${bytes(allowed)}`, bar];
}

function roleCell(member, facts) {
  const state = (tone, words, ...more) =>
    [tone, element("span", { class: "state" }, words), ...more];
  if (member.state !== "up") {
    const seconds = member.silent_seconds;
    const time = seconds >= 1 ? [element("small", {}, `for ${duration(seconds)}`)] : [];
    return state("bad", member.state === "down" ? "not connected" : "not responding", ...time);
  }
  if (facts.node == null) return state(facts.status === "down" ? "bad" : "good", "standalone");
  const { phase = "member", role } = member.health ?? {};
  if (phase !== "member") return state("warn", phase);
  const tone = facts.problems.some((it) => it.node === member.node) ? "warn" : "good";
  const words = role ?? (facts.leader === member.node ? "leader" : "follower");
  return state(tone, words, ...(member.rank === 0 ? [element("small", {}, "no vote")] : []));
}

const COLUMNS = ["Node", "Role", "Index", "Lag", "Round trip", "Commits/s", "Storage", "Memory",
  "Version"];
const NUMBERS = new Set(["Index", "Lag", "Round trip", "Commits/s"]);

/** Each cell is its class and its content. A node that does not answer shows no old figures. */
function row(member, facts) {
  const isUp = member.state === "up";
  const health = isUp ? member.health : null;
  const own = member.node === facts.node ? [" ", element("em", {}, "this node")] : [];
  const lags = facts.problems.some((it) => it.node === member.node && it.kind === "lagging");
  const cells = [
    facts.node == null
      ? ["", facts.database]
      : ["", `node ${member.node}`, ...own, element("small", {}, member.address)],
    roleCell(member, facts),
    health && ["", count(health.index)],
    isUp && member.lag != null && [lags ? "warn" : "", count(member.lag)],
    isUp && member.round_trip_seconds != null && ["", duration(member.round_trip_seconds)],
    health && ["", count(health.commits_per_second ?? points.at(-1).rate)],
    health && storageCell(health),
    health && memoryCell(health),
    health && ["", health.version],
  ];
  return element("tr", { class: member.state }, ...cells.map((cell, place) => {
    const [tone, ...content] = cell || ["faint empty", NONE];
    const label = COLUMNS[place];
    const kind = NUMBERS.has(label) ? "number" : "";
    return element("td", { class: `${tone} ${kind}`, "data-label": label }, ...content);
  }));
}

/** The duration below which this share of the counts lies, interpolated within its bucket. */
function quantile(share, counts, boundsUs) {
  let wanted = share * counts.reduce((sum, it) => sum + it, 0);
  if (wanted === 0) return null;
  for (const [place, high] of boundsUs.entries()) {
    const low = boundsUs[place - 1] ?? 0;
    if (wanted <= counts[place]) return (low + ((high - low) * wanted) / counts[place]) / 1e6;
    wanted -= counts[place];
  }
  return boundsUs.at(-1) / 1e6;
}

function point(facts) {
  const lags = facts.members.filter((it) => it.state === "up").map((it) => it.lag ?? 0);
  const made = { used: facts.own.used_bytes, lag: Math.max(0, ...lags) };
  const seconds = previous ? facts.taken_seconds - previous.taken_seconds : 0;
  if (seconds <= 0) return made; // the first answer, or the first of a restarted node
  const rate = (name) => Math.max(0, facts.own[name] - previous.own[name]) / seconds;
  const { counts, bounds_us: boundsUs } = facts.latency;
  const recent = counts.map((it, place) => Math.max(0, it - previous.latency.counts[place]));
  return {
    ...made,
    rate: facts.own.commits_per_second ?? rate("index"),
    conflicts: rate("conflicts"),
    failures: rate("failures"),
    median: quantile(0.5, recent, boundsUs),
    slow: quantile(0.99, recent, boundsUs),
  };
}

function remember(figures) {
  const at = performance.now();
  points.push({ at, ...figures });
  while (points[0].at < at - WINDOW_MS) points.shift();
}

/** The time that the plots cover grows with their points, so that a new page shows a line too. */
const spanMs = () => Math.max(10_000, points.at(-1).at - points[0].at);

function plot(title, name, format, note) {
  const last = points.at(-1);
  const top = Math.max(0, ...points.map((it) => it[name] ?? 0));
  const runs = [[]];
  for (const it of points) {
    const x = (100 * (1 - (last.at - it.at) / spanMs())).toFixed(2);
    if (it[name] == null) runs.push([]);
    else runs.at(-1).push([x, (100 - (100 * it[name]) / (top || 1)).toFixed(1)]);
  }
  const drawn = runs.filter((run) => run.length > 0);
  const line = drawn.map((run) => `M${run.join("L")}h0`).join("");
  const area = drawn.map((run) => `M${run[0][0]},100L${run.join("L")}V100Z`).join("");
  const value = last[name] == null ? NONE : format(last[name]);
  return element("figure", { class: "panel" },
    element("figcaption", {},
      element("h3", {}, title), element("strong", {}, value), element("small", {}, note)),
    element("small", { class: "scale" }, top ? `peak ${format(top)}` : "\u00a0"),
    element("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": true },
      element("path", { class: "area", d: area }), element("path", { class: "line", d: line })));
}

function plots(facts) {
  const { median, conflicts, failures } = points.at(-1);
  const memory = plot("Memory", "used", bytes, `of ${bytes(facts.own.allowed_bytes)}`);
  if (facts.node == null) {
    return [
      plot("Commits per second", "rate", count, `${count(facts.own.commits)} in total`),
      plot("Conflicts per second", "conflicts", count, `${count(facts.own.conflicts)} in total`),
      plot("Failures per second", "failures", count, `${count(facts.own.failures)} in total`),
      memory,
    ];
  }
  const lost = `${count(conflicts ?? 0)} conflicts, ${count(failures ?? 0)} failed`;
  const usual = median == null ? "no commits here" : `median ${duration(median)}`;
  return [
    plot("Commits per second", "rate", count, lost),
    plot("Commit time, p99", "slow", duration, usual),
    plot("Maximum lag", "lag", count, "transactions"),
    memory,
  ];
}

const entry = (term, tone, ...content) =>
  element("div", {}, element("dt", {}, term), element("dd", { class: tone }, ...content));

function guests({ node, health }) {
  const listed = health.guest_list.map((it) => {
    const since = new Date(it.since_unix_ms).toLocaleString([], { hourCycle: "h23" });
    const details = [`from ${it.address}`, `since ${since}`];
    return entry(`${it.role} at node ${node}`, "", it.name,
      ...details.map((text) => element("small", {}, text)));
  });
  const more = health.guests - listed.length;
  return more > 0 ? [...listed, entry(`at node ${node}`, "", `${more} not listed`)] : listed;
}

function workers({ node, health }) {
  const listed = health.worker_list.map(({ process, oldest_snapshot: index }) => {
    const held = index === null ? "holds no snapshot" : `holds the snapshot at index ${index}`;
    return entry(`at node ${node}`, "", `process ${process}`, element("small", {}, held));
  });
  const more = health.workers - listed.length;
  return more > 0 ? [...listed, entry(`at node ${node}`, "", `${more} not listed`)] : listed;
}

function statements({ node, health }) {
  const listed = health.statement_list.map((it) => {
    const time = `busy for ${it.busy_seconds.toFixed(1)} of ${it.elapsed_seconds.toFixed(1)} s`;
    return entry(`${it.waiting ? "waiting" : "running"} at node ${node}`, "", time,
      element("small", {}, it.client));
  });
  const more = health.statements - listed.length;
  return more > 0 ? [...listed, entry(`at node ${node}`, "", `${more} not listed`)] : listed;
}

function certificates({ node, health }) {
  return health.certificates.map(({ kind, days_left: days, due }) => {
    const owner = kind === "ca" ? `CA of node ${node}` : `node ${node}`;
    if (days < 0) return entry(owner, "bad", "expired");
    return entry(owner, due ? "warn" : "", `${days ? plural(days, "day") : "under a day"} left`);
  });
}

function lastBackup(facts) {
  const at = facts.own.last_backup_unix_ms;
  const tone = facts.problems.some((it) => it.kind === "backup") ? "warn" : "";
  if (at == null) return entry("last backup", tone, "none known");
  const date = new Date(at).toLocaleString([], { hourCycle: "h23" });
  const age = duration(Math.max(1, (Date.now() - at) / 1000));
  return entry("last backup", tone, `${age} ago`, element("small", {}, date));
}

/** A node without a disk, or of an earlier release, has no entry. */
function encryption(members) {
  const known = members.filter((it) => it.state === "up" && it.health?.encrypted != null);
  const isExpected = known.some((it) => it.health.encrypted);
  return known.map(({ node, health }) => {
    const owner = node == null ? "data directory" : `node ${node}`;
    if (health.encrypted) return entry(owner, "", "encrypted");
    return entry(owner, isExpected ? "warn" : "", "not encrypted");
  });
}

/** Lists the entries of all nodes that answer. A list without any is hidden with its heading. */
function showList(id, members, entriesOf) {
  const entries = members.filter((it) => it.state === "up" && it.health).flatMap(entriesOf);
  fill(byId(id), ...entries);
  byId(id).parentElement.hidden = entries.length === 0;
}

function show(facts) {
  remember(point(facts));
  [previous, answeredAt] = [facts, Date.now()];
  fill(byId("database"), facts.database);
  const node = facts.node == null ? [] : [`node ${facts.node}`, `term ${facts.term}`];
  fill(byId("identity"), [...node, `Quorate ${facts.own.version}`].join(" \u00b7 "));
  fill(byId("pulse"), "live");
  showVerdict(facts.status, ...verdict(facts), facts.problems);
  const members = facts.node == null ? [{ state: "up", health: facts.own }] : facts.members;
  fill(byId("rows"), ...members.map((member) => row(member, facts)));
  fill(byId("span"), `Last ${Math.ceil(spanMs() / 1000)} seconds`);
  fill(byId("plots"), ...plots(facts));
  fill(byId("classes"), ...facts.classes.map((it) => entry(it.name, "", count(it.records))));
  fill(byId("protection"), lastBackup(facts), ...encryption(members));
  showList("statements", facts.members, statements);
  showList("workers", facts.members, workers);
  showList("guests", facts.members, guests);
  showList("certificates", facts.members, certificates);
  byId("figures").hidden = false;
}

/** The process answers, and its database is not open. */
function showAbsence(facts) {
  remember({});
  [previous, answeredAt] = [null, null];
  fill(byId("database"), facts.database ?? "Quorate");
  fill(byId("identity"), facts.node == null ? "" : `node ${facts.node}`);
  fill(byId("pulse"), "live");
  showVerdict(facts.status, ...verdict(facts), facts.problems);
  byId("figures").hidden = true;
}

function showSilence(reason) {
  remember({});
  previous = null;
  const old = answeredAt ? ` The figures below are from ${clock(answeredAt)}.` : "";
  fill(byId("pulse"), "no answer");
  showVerdict("lost", "The node is not responding", `${reason}${old} Still retrying.`, []);
}

async function refresh() {
  const started = performance.now();
  const signal = AbortSignal.timeout(ANSWER_LIMIT_MS);
  const facts = await fetch("status.json", { signal }).then((it) => it.json()).catch(() => null);
  setTimeout(refresh, Math.max(INTERVAL_MS / 2, started + INTERVAL_MS - performance.now()));
  if (facts?.own) show(facts);
  else if (facts?.status === "down") showAbsence(facts);
  else if (facts?.status === "unresponsive") showSilence("It is running, but its database hangs.");
  else showSilence("It has stopped, is paused, or cannot be reached from here.");
}

fill(byId("columns"), ...COLUMNS.map((label) =>
  element("th", { scope: "col", class: NUMBERS.has(label) ? "number" : "" }, label)));
refresh();
