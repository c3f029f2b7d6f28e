// The two questions that the page asks: for the token, and whether you are sure.

import { draw, h } from './dom.js';

const dialog = () => document.getElementById('dialog');

// Ask, and try until it works or whoever is asked gives up; null then.
function ask(fields, { title, text, button }, work) {
  const at = dialog();
  return new Promise((resolve) => {
    let result = null;
    const view = (error, busy) => draw(at, h('form', {
      method: 'dialog',
      onsubmit: async (event) => {
        event.preventDefault();
        const values = Object.fromEntries(new FormData(event.target));
        view(null, true);
        try {
          result = await work(values);
          at.close();
        } catch (problem) {
          view(problem.message, false);
        }
      },
    },
    h('h2', null, title),
    h('p', null, text),
    fields,
    error && h('p', { class: 'error', role: 'alert', id: 'error' }, error),
    h('div', { class: 'buttons' },
      h('button', { type: 'button', onclick: () => at.close() }, 'Cancel'),
      h('button', { class: 'main', type: 'submit', disabled: busy, id: 'confirm' }, busy ? 'Working…' : button))));
    at.onclose = () => {
      draw(at, []);
      resolve(result);
    };
    view(null, false);
    at.showModal();
  });
}

export function token(check) {
  const field = h('label', null, 'Token',
    h('input', { name: 'token', type: 'password', autocomplete: 'off', required: true, id: 'token' }));
  const words = {
    title: 'Unlock',
    text: 'Enter the token that was set with --admin-token-file or AEDILE_ADMIN_TOKEN. It is stored until you close this tab.',
    button: 'Unlock',
  };
  return ask([field], words, async ({ token: text }) => {
    await check(text.trim());
    return text.trim();
  });
}

// What leaves no history asks for no reason: `reason` is false then.
export function confirm({ name = true, reason = true, fields: own = /** @type {object[]} */ ([]), ...words }, work) {
  const who = localStorage.getItem('who') ?? '';
  const fields = [
    own,
    name && h('label', null, 'Your name', h('input', { name: 'who', value: who, required: true, maxlength: 128, id: 'who' })),
    reason && h('label', null, 'Reason ', h('small', null, 'recorded in the history'), h('input', { name: 'why', maxlength: 500, id: 'why' })),
  ];
  return ask(fields, words, (by) => {
    if (name) localStorage.setItem('who', by.who);
    return work(by);
  });
}

let leaving;

export function toast(text) {
  const at = document.getElementById('toast');
  at.textContent = text;
  at.className = 'shown';
  clearTimeout(leaving);
  // A long warning stays until it can have been read.
  leaving = setTimeout(() => { at.className = ''; }, Math.max(6000, 60 * text.length));
}
