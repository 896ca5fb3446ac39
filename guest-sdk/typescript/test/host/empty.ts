// A handler whose build fills the cache of the engine.

export const incomingHandler = { handle: () => undefined };
