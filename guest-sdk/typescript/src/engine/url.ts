// `URL` and `URLSearchParams`.

import { wrapGetter } from "./wrap";

/** The engine frees a URL together with its parameters, although those may still be in use. */
const owners = new WeakMap<URLSearchParams, URL>();

export function repairUrls(): void {
  Object.assign(URL, { parse, canParse: (url: string | URL, base?: string | URL) => parse(url, base) !== null });
  wrapGetter(URL.prototype, "searchParams", (url, parameters) => {
    owners.set(parameters, url);
    return parameters;
  });
  const { set } = Object.getOwnPropertyDescriptor(URL.prototype, "href") as { set: (this: URL, text: string) => void };
  Object.defineProperty(URL.prototype, "href", {
    // The engine's setter ignores a text that is no URL.
    set(this: URL, text: string) {
      set.call(this, new URL(text).href);
    },
  });
}

function parse(url: string | URL, base?: string | URL): URL | null {
  try {
    return new URL(url, base);
  } catch {
    return null;
  }
}
