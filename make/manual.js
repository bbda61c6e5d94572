// SPDX-License-Identifier: Apache-2.0
// The manual's search. Passages are ranked by BM25, with more weight for headings and for the guides.
// A word also matches as part of a longer name such as log.max_bytes. A query that looks like code favours the heading with that name.

const FILLERS = new Set("a an and are at be can do does for from get how i in is it my of on or the to use what when where which why with".split(" "));
const SYNONYMS = [
  "periodic recurring cron schedule", "job task", "delay later countdown", "duplicate deduplicate unique idempotent", "debounce replace",
  "throttle rate", "ssl tls", "k8s kubernetes", "docker container", "dlq dead", "delete remove", "crash dies", "metrics prometheus",
  "priority urgent", "graceful shutdown sigterm",
].map((words) => words.split(" ").map(stem));
// The first pattern that matches a passage's address gives its weight.
const WEIGHTS = [[/architecture|internals|drmq-log|drmq-protocol|examples\/|upgrading.html#(from|feature|stored)/, 0.4],
  [/reference\/(python|node|drmq-tasks)\./, 0.45], [/^docs\//, 1], [/^man\/.*[^3]\.html/, 0.55], [/^/, 0.4]];

function stem(word) {
  const match = /^([a-z]{4,}?)(?:ically|ic|ies|ied|es|e|y)$|^([a-z]{3,}?)(?:ing|ed|(?<!s)s)$/.exec(word);
  return match ? (match[1] ?? match[2].replace(/(?<=...)(?<=([glnpt]))\1$/, "")) : word;
}

function pattern(words) {
  return new RegExp(`((?<![a-z])(?:${words.map((word) => word.replace(/\W/g, "\\$&")).join("|")})[a-z]*)`, "gi");
}

/** Returns the passages that have every word, or all but one, and a pattern for those words. */
function search(passages, query) {
  const phrase = query.toLowerCase().replace(/(?<=\w)[?,.](?= |$)/g, "");
  const words = phrase.split(" ");
  const terms = (words.every((word) => FILLERS.has(word)) ? words : words.filter((word) => !FILLERS.has(word))).map(stem);
  const variants = terms.map((term) => SYNONYMS.find((synonyms) => synonyms.includes(term)) ?? [term]);
  const scores = terms.map((term, i) => {
    const [own, any] = [pattern([term]), pattern(variants[i])];
    const count = (text) => ((text.match(own)?.length ?? 0) + (text.match(any)?.length ?? 0)) / 2;
    const counts = passages.map(([, page, heading, text]) => 6 * count(heading || page) + count(page) + count(text) / (0.5 + text.length / 2000));
    const rarity = Math.log(1 + passages.length / (1 + counts.filter(Boolean).length));
    return counts.map((n) => (rarity * n) / (n + 1.5));
  });
  const mayLack = terms.length > 2 || (terms.length === 2 && scores.every((score) => score.some(Boolean))) ? 1 : 0;
  const found = passages.flatMap(([href, page, heading, text], i) => {
    const missing = scores.filter((score) => !score[i]).length;
    const [inHeading, at] = [(heading || page).toLowerCase().includes(phrase), text.toLowerCase().indexOf(phrase)];
    if (missing > mayLack && !inHeading && at < 0) return [];
    const weight = WEIGHTS.find(([address]) => address.test(href))[1] * (inHeading ? 1.5 : at >= 0 ? 1.15 : 1) * (missing ? 0.75 : 1);
    const isItsName = /[._]|^--|[a-z][A-Z]/.test(query) && [".", " "].some((mark) => ` ${heading}`.toLowerCase().endsWith(mark + phrase));
    return [{ href, page, heading, text, at, score: (isItsName ? 3 : 1) * weight * scores.reduce((sum, score) => sum + score[i], 0.01) }];
  });
  return { found: found.sort((a, b) => b.score - a.score), anyTerm: pattern(variants.flat()) };
}

function show(results, query) {
  const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
  const { found, anyTerm } = search(passages, query);
  document.querySelector("input").value = query;
  results.append(element("p", { textContent: `Matches for “${query}”: ${found.length}` }));
  for (const { href, page, heading, text, at } of found) {
    const first = at >= 0 ? at : text.search(anyTerm);
    const start = first > 80 ? text.lastIndexOf(" ", first - 80) + 1 : 0;
    const parts = `${start ? "…" : ""}${text.slice(start, start + 240)}${text.length > start + 240 ? "…" : ""}`.split(anyTerm);
    const entry = results.appendChild(element("p"));
    entry.append(element("a", { href, textContent: heading ? `${page} › ${heading}` : page }), element("br"));
    entry.append(...parts.map((part, i) => (i % 2 ? element("mark", { textContent: part }) : part)));
  }
}

if (globalThis.document) {
  const current = document.querySelector("nav [aria-current]");
  if (current) current.parentNode.scrollTop = current.offsetTop - innerHeight / 3;
  const results = document.querySelector("main > div#results");
  const query = new URLSearchParams(location.search).get("q")?.trim().replace(/\s+/g, " ");
  if (results && query) show(results, query);
}
