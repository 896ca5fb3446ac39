// The `FormData` of a component, for the unit tests of code that gets it from a package.

import { knownField } from "../engine/body-kinds";

type Field = Parameters<typeof knownField>;

export class ComponentForm extends FormData {
  override append(name: string, ...field: Field): void {
    super.append(name, ...(knownField(...field) as [Blob]));
  }

  override set(name: string, ...field: Field): void {
    super.set(name, ...(knownField(...field) as [Blob]));
  }
}
