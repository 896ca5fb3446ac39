// Settings that the platform gives a guest.

import { host } from "#host";

import { checkText, invalid } from "./calls";

/**
 * The value of `--config-value NAME=VALUE`, or else of `--env NAME=VALUE`, or else `fallback`. Throws `InvalidError` without any of them,
 * and at the top of a module: that code runs while the component is built.
 */
export function setting(name: string, fallback?: string): string {
  const value = host.setting(checkText(name, "name of a setting")) ?? fallback;
  if (value === undefined) throw invalid(`the setting ${name} has no value: ${host.howToSet(name)}`);
  return value;
}
