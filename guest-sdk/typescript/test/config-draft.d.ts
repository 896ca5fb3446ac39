// No world of `wit.sh` imports this version.

declare module "wasi:config/store@0.2.0-draft" {
  export function get(key: string): string | undefined;
}
