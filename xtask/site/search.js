// Replaces the ranking of mdBook's search, which does badly on whole questions. `cargo xtask docs` appends MiniSearch, the
// questions of questions.md and this script to mdBook's index. So they load only when a reader searches, and before the first search.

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
  ].map((group) => group.split(" "));
  const SAME = new Map(SYNONYMS.flatMap((group) => group.map((word) => [word, group[0]].map(elasticlunr.stemmer))));

  // Questions have these words, and they say nothing about the subject.
  const FILLERS = ["happen", "happens", "need", "now", "right", "use", "using", "way"];

  /** A name such as `max_wait` is one word. */
  const wordsOf = (text) => text.toLowerCase().match(/[\p{L}\p{N}_]+/gu) ?? [];

  /** Each run of three words. Stop words count too, so that a pasted error message finds the section that quotes it. */
  const phrasesOf = (words) => words.slice(2).map((_, start) => words.slice(start, start + 3).join(" "));

  /** The form in which a word is indexed and searched, or nothing for a stop word. */
  const termOf = (word) => {
    if (!elasticlunr.stopWordFilter(word) || FILLERS.includes(word)) return null;
    const stem = elasticlunr.stemmer(word);
    return SAME.get(stem) ?? stem;
  };

  /** The questions of questions.md by the number of the section that answers them. A link to a page means its first section. */
  const questionsBySection = () => {
    const bySection = [];
    for (const [question, target] of window.search.questions) {
      const id = window.search.doc_urls.findIndex((url) => url === target || url.startsWith(`${target}#`));
      bySection[id] = `${bySection[id] ?? ""} ${question}`;
    }
    return bySection;
  };

  elasticlunr.Index.load = ({ documentStore: { docs } }) => {
    const questions = questionsBySection();
    const sections = Object.values(docs).map((doc) => ({ ...doc, page: doc.breadcrumbs.split(" » ")[0], questions: questions[doc.id] }));
    const index = new MiniSearch({
      fields: ["title", "page", "body", "questions"],
      tokenize: (text) => wordsOf(text).flatMap((word) => (word.includes("_") ? [word, ...word.split("_")] : word)),
      processTerm: termOf,
    });
    index.addAll(sections);
    const texts = sections.map(({ title, body, questions = "" }) => wordsOf(`${title} ${body} ${questions}`));
    const phrases = texts.map((words) => new Set(phrasesOf(words)));
    const vocabulary = [...new Set([...texts.flat(), ...SYNONYMS.flat()])];

    /** The search runs while the reader types, so the last word may be incomplete. */
    const complete = (word) => (vocabulary.includes(word) ? word : (vocabulary.find((known) => known.startsWith(word)) ?? word));

    const search = (query) => {
      const words = wordsOf(query).map((word, place, all) => (place === all.length - 1 ? complete(word) : word));
      const asked = phrasesOf(words);
      const quoted = (id) => asked.filter((phrase) => phrases[id].has(phrase)).length / Math.max(asked.length, 1);
      const options = { tokenize: wordsOf, boost: { title: 2, questions: 2 }, boostDocument: (id) => 1 + 10 * quoted(id) ** 2 };
      return index.search(words.join(" "), options).map(({ id }) => ({ ref: id, doc: docs[id] }));
    };
    return { search, keywords: (query) => wordsOf(query).filter((word) => word.length > 1 && termOf(word)) };
  };
}
