// The host provides what imports like "bellwether:sync/lock@0.2.1" name. The engine of the component knows numbers such as `200n`.
export default { external: [/^(bellwether|wasi):/], transform: { target: "es2022" } };
