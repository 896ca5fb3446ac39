// Stands in for `wasi:cli/environment` where a test imports a guest.

export const getArguments = (): string[] => [];
