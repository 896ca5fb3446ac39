// The options of a project that calls neither `bundleOptions` nor `cacheEngine`.

export default {
  external: [/^(bellwether|wasi):/],
  transform: { target: "es2022" },
};
