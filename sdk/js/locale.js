// Refuses the locales and options that the engine, which has no `Intl`, would ignore.

import { intercept } from './background/intercept.js';

/** These languages have their own rules for upper and lower case. */
const SPECIAL_CASING = /^(az|el|hy|lt|tr)\b/i;

/** @param {unknown} locales @returns {unknown[]} */
const listed = (locales) => (locales === undefined ? [] : [locales].flat());

/** Names the first argument that would be ignored. @param {any[]} args */
function ignoredInFormat([locales, options]) {
  /** @param {[string, unknown]} option */
  const isIgnored = ([name, value]) => value !== undefined && !(name === 'timeZone' && value === 'UTC');
  const option = Object.entries(options ?? {}).find(isIgnored);
  if (option) return `the option ${option[0]}`;
  return listed(locales).length > 0 ? `the locale ${locales}` : undefined;
}

/** @param {any[]} args */
const ignoredInComparison = (args) => ignoredInFormat(args.slice(1));

/** @param {any[]} args */
const ignoredInCasing = ([locales]) => (SPECIAL_CASING.test(String(listed(locales)[0])) ? `the locale ${locales}` : undefined);

/** @type {[object, string[], (args: any[]) => string | undefined][]} */
const METHODS = [
  [Date.prototype, ['toLocaleString', 'toLocaleDateString', 'toLocaleTimeString'], ignoredInFormat],
  [Number.prototype, ['toLocaleString'], ignoredInFormat],
  [BigInt.prototype, ['toLocaleString'], ignoredInFormat],
  [Array.prototype, ['toLocaleString'], ignoredInFormat],
  [Object.getPrototypeOf(Uint8Array.prototype), ['toLocaleString'], ignoredInFormat],
  [String.prototype, ['localeCompare'], ignoredInComparison],
  [String.prototype, ['toLocaleLowerCase', 'toLocaleUpperCase'], ignoredInCasing],
];

/** @param {() => boolean} isPlugin Whether the running code is the plugin's. */
export function refuseLocales(isPlugin) {
  for (const [owner, names, findIgnored] of METHODS) {
    for (const name of names) {
      intercept(owner, name, (original, self, args) => {
        const ignored = isPlugin() && findIgnored(args);
        if (!ignored) return Reflect.apply(original, self, args);
        throw new RangeError(
          `${name} cannot use ${ignored}, because a plugin has no locales or time zones; ` +
            'use toISOString or toFixed, or a package that has its own data',
        );
      });
    }
  }
}
