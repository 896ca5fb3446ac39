// Takes the place of `config.ts` or `environment.ts` if the world lacks the interface.

export const readConfig: ((name: string) => string | undefined) | undefined = undefined;
export const readEnvironment: (() => [string, string][]) | undefined = undefined;
