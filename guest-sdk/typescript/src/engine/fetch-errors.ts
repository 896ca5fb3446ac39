// Why a request has failed.

import type { Variant } from "./wasi";

/** For each `error-code` of wasi:http: the `code` that Node.js gives the cause, and what has happened. */
const FAILURES: Record<string, [code: string, problem: string]> = {
  "DNS-timeout": ["EAI_AGAIN", "the DNS lookup has timed out"],
  "DNS-error": ["ENOTFOUND", "the DNS lookup has failed"],
  "destination-IP-prohibited": ["EACCES", "its IP address is denied, as a private one is for a pattern of `--allow`: allow the host by its name"],
  "destination-IP-unroutable": ["EHOSTUNREACH", "there is no route to the host"],
  "connection-refused": ["ECONNREFUSED", "the connection was refused"],
  "connection-terminated": ["ECONNRESET", "the connection was closed before the reply"],
  "connection-timeout": ["ETIMEDOUT", "the connection has timed out"],
  "connection-read-timeout": ["ETIMEDOUT", "the reply has timed out"],
  "connection-write-timeout": ["ETIMEDOUT", "the upload has timed out"],
  "connection-limit-reached": ["EADDRNOTAVAIL", "the machine has too many connections"],
  "TLS-protocol-error": ["EPROTO", "TLS has failed: check that the server speaks HTTPS"],
  "TLS-certificate-error": ["CERT_UNTRUSTED", "the TLS certificate is not trusted, has expired, or is for another host"],
  "TLS-alert-received": ["EPROTO", "the server has sent a TLS alert"],
  "HTTP-response-incomplete": ["ECONNRESET", "the connection was closed, and the reply is incomplete"],
  "HTTP-protocol-error": ["EPROTO", "the reply does not follow the HTTP protocol"],
};

export function errorOfCode(url: URL, { tag, val }: Variant): TypeError {
  if (tag === "HTTP-request-denied") {
    return networkError(url, "EACCES", `the request is denied: give \`--allow ${addressOf(url)}\`, or add that to the guest's \`allow\``);
  }
  // An `internal-error` has its own text, as for the limit of open requests.
  if (typeof val === "string" && tag === "internal-error") return networkError(url, tag, val);
  const [code, problem] = FAILURES[tag] ?? [tag, `the host reports ${tag}`];
  const { rcode, alertMessage = rcode } = Object(val) as { rcode?: string; alertMessage?: string };
  return networkError(url, code, alertMessage === undefined ? problem : `${problem}: ${alertMessage}`);
}

/** The message has the form of Chrome's, by which axios and p-retry know a failure of the network. It has no path, which can be secret. */
export function networkError(url: URL, code: string, problem: string): TypeError {
  return new TypeError(`Failed to fetch (${addressOf(url)}: ${problem})`, { cause: Object.assign(new Error(problem), { code }) });
}

function addressOf({ hostname, port, protocol }: URL): string {
  return `${hostname}:${port || (protocol === "https:" ? 443 : 80)}`;
}
