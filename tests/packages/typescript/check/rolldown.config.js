// Node.js loads the packages itself, so the reference has their usual builds.

export default {
  input: "check/packages.ts",
  platform: "node",
  external: (id) => /^[@a-z]/.test(id) && !/^(check\/|bellwether-guest|cborg)/.test(id),
  output: { dir: "build/check", sourcemap: true },
};
