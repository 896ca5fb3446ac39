// Stands in for the functions and resources that a plugin imports from its platform.

const answers = new Map<string, object>();

/**
 * Answers imports of the world until `reset`. Each key is a module as the plugin imports it. Its value is the function, or for an interface
 * an object with functions and classes. The tests have to be bundled with `testOptions`.
 */
export function answerImports(modules: Record<string, object>): void {
  for (const [module, answer] of Object.entries(modules)) answers.set(module, typeof answer === "function" ? { default: answer } : answer);
}

export function resetImports(): void {
  answers.clear();
}

/** A function or a class that looks for its answer at each use, because modules are loaded before any test runs. */
export function standIn(module: string, name: string): unknown {
  const find = () => Reflect.get(answers.get(module) ?? {}, name) as (() => unknown) | undefined;
  const answer = () => find() ?? refuse(module, name);
  return new Proxy(function () {}, {
    apply: (_, __, args): unknown => Reflect.apply(answer(), answers.get(module), args),
    construct: (_, args) => Reflect.construct(answer(), args) as object,
    get: (own, key): unknown => Reflect.get(key in own ? (find() ?? own) : answer(), key),
  });
}

function refuse(module: string, name: string): never {
  const [what, answer] = name === "default" ? [`"${module}"`, "() => …"] : [`\`${name}\` of "${module}"`, `{ ${name}: … }`];
  throw new Error(`the import ${what} has no answer: call \`answerImports({ "${module}": ${answer} })\` in the test`);
}
