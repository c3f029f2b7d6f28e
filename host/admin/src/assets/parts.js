// Small elements that several pages share.

import { h } from './dom.js';

/** @type {(colour: string, text: string, title?: string) => unknown} */
export const chip = (colour, text, title) => h('span', { class: `chip ${colour}`, title }, text);

/** @type {(name: string, ...values: unknown[]) => unknown} */
export const fact = (name, ...values) => h('div', null, h('dt', null, name), values.map((value) => h('dd', null, value)));
