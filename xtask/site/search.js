// Replaces the ranking of mdBook's search, which does badly on whole questions. `cargo xtask docs` appends MiniSearch, the
// questions of the FAQ and this script to mdBook's index. So they load only when a reader searches, and before the first search.

/* global elasticlunr, MiniSearch, window */

{
  // The first word of each group is the manual's.
  const SYNONYMS = [
    "guest plugin",
    "store redis",
    "primary master",
    "unavailable unreachable down outage",
    "tenant customer",
    "configuration config",
    "environment env",
    "password authentication auth",
    "delete flush",
    "release unlock",
    "renew watchdog heartbeat",
    "hang stuck",
    "endless infinite",
    "limit cap max maximum",
    "stampede dogpile",
    "outgoing outbound",
    "skew drift",
    "licence license",
    "latency overhead",
    "zstd zstandard",
    "shell cli",
    "webassembly wasm",
    "typescript javascript",
  ].map((group) => group.split(" ").map(elasticlunr.stemmer));

  // Questions have these words, and they say nothing about the subject.
  const FILLERS = ["happen", "happens", "need", "now", "right", "use", "using", "way"];

  const wordsOf = (text) => text.split(/[^\p{L}\p{N}]+/u);

  /** The form in which a word is indexed and searched, or nothing for a stop word. */
  const termOf = (text) => {
    const word = text.toLowerCase();
    if (!elasticlunr.stopWordFilter(word) || FILLERS.includes(word)) return null;
    const stem = elasticlunr.stemmer(word);
    return SYNONYMS.find((group) => group.includes(stem))?.[0] ?? stem;
  };

  /** The questions of the FAQ by the number of the section that answers them. A link to a page means its first section. */
  const questionsBySection = () => {
    const bySection = [];
    for (const [question, target] of window.search.questions) {
      const id = window.search.doc_urls.findIndex((url) => url === target || url.startsWith(`${target}#`));
      bySection[id] = `${bySection[id] ?? ""} ${question}`;
    }
    return bySection;
  };

  elasticlunr.Index.load = ({ documentStore: { docs } }) => {
    const index = new MiniSearch({
      fields: ["title", "page", "body", "questions"],
      tokenize: wordsOf,
      processTerm: termOf,
    });
    const questions = questionsBySection();
    index.addAll(Object.values(docs).map((doc) => ({ ...doc, page: doc.breadcrumbs.split(" » ")[0], questions: questions[doc.id] })));
    // The search runs while the reader types, so the last word may be incomplete.
    const options = { boost: { title: 2, questions: 2 }, prefix: (_, place, terms) => place === terms.length - 1 };
    return {
      search: (query) => index.search(query, options).map(({ id }) => ({ ref: id, doc: docs[id] })),
      keywords: (query) => wordsOf(query).filter((word) => word.length > 1 && termOf(word)),
    };
  };
}
