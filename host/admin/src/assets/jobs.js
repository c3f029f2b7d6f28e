// The list of jobs and their overall verdict. The node searches, sorts and pages the list.

import { h } from './dom.js';
import { STATES, legend, needsAttention, symbol, verdict } from './health.js';
import { columnTitles } from './job.js';
import { ZONE, count, number } from './text.js';

/** @typedef {import('./health.js').Health} Health */
/** @typedef {import('./health.js').Counts} Counts */
/** @typedef {import('./health.js').State} State */
/** @typedef {import('./job.js').Report} Report */
/** @typedef {{search: string, state: string, sort: string, page: number}} Selection Pages count from 1. */
/** @typedef {{counts: Counts, total: number, jobs: Health[], activity: Record<string, Report>}} Listing */

const PAGE_SIZE = 20;
const NAMED_IN_VERDICT = 3;
const TYPING_PAUSE_MS = 150;
const TIMEOUT_MS = 10_000;
const NEXT_RUN = 'next-run';
const EVERY_STATE = /** @type {State[]} */ (Object.keys(STATES));

/** @type {Selection} */
const FIRST_PAGE = { search: '', state: '', sort: '', page: 1 };

/**
 * The selection in a URL fragment such as `#/?state=failing&page=2`.
 * @param {string} fragment
 * @returns {Selection}
 */
function parseSelection(fragment) {
  const query = new URLSearchParams(fragment.match(/^#\/\?(.*)$/)?.[1]);
  const page = query.get('page') ?? '';
  return {
    search: query.get('search') ?? '',
    state: EVERY_STATE.find((state) => state === query.get('state')) ?? '',
    sort: query.get('sort') === NEXT_RUN ? NEXT_RUN : '',
    page: /^[1-9]\d{0,5}$/.test(page) ? Number(page) : 1,
  };
}

/** @param {Selection} selection */
const filters = ({ search, state, sort }) => ({ ...(search.trim() && { search: search.trim() }), ...(state && { state }), ...(sort && { sort }) });

/** @param {Selection} selection */
function link(selection) {
  const query = `${new URLSearchParams({ ...filters(selection), ...(selection.page > 1 && { page: `${selection.page}` }) })}`;
  return query ? `#/?${query}` : '#/';
}

/** @param {Selection} selection */
const offsetOf = ({ page }) => (page - 1) * PAGE_SIZE;

/** @param {Selection} selection */
const path = (selection) => `jobs?${new URLSearchParams({ ...filters(selection), offset: `${offsetOf(selection)}`, limit: `${PAGE_SIZE}` })}`;

/** @param {Listing} listing */
const lastPage = ({ total }) => Math.max(1, Math.ceil(total / PAGE_SIZE));

/** @param {import('./tasks.js').Api} api */
export function createJobs(api) {
  let selection = FIRST_PAGE;
  /** @type {Selection | null} */
  let loading = null;
  /** @type {(Listing & {offset: number}) | null} */
  let shown = null;
  /** @type {Health[]} The first jobs that are failing or late, whatever the selection. */
  let worst = [];
  /** @type {Counts} From the event stream or the list, whichever is newer. */
  let counts = { failing: 0, late: 0, ok: 0, new: 0, off: 0 };
  /** @type {string | null} */
  let error = null;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let typing;

  async function load() {
    if (loading === selection) return;
    const asked = selection;
    loading = asked;
    try {
      const paths = [path(asked), ...(path(asked) === path(FIRST_PAGE) ? [] : [`jobs?limit=${NAMED_IN_VERDICT}`])];
      /** @type {Listing[]} */
      const [listing, first = listing] = await Promise.all(paths.map((of) => api.get(of, AbortSignal.timeout(TIMEOUT_MS))));
      if (asked !== selection) return;
      if (asked.page > lastPage(listing)) {
        choose({ page: lastPage(listing) });
        return;
      }
      shown = { ...listing, offset: offsetOf(asked) };
      counts = listing.counts;
      worst = first.jobs.filter(needsAttention).slice(0, NAMED_IN_VERDICT);
      error = null;
    } catch (problem) {
      if (asked === selection) error = /** @type {Error} */ (problem).message;
    } finally {
      if (loading === asked) loading = null;
    }
    api.show();
  }

  /** @param {Partial<Selection>} change */
  function choose(change, delay = 0) {
    selection = { ...selection, page: 1, ...change };
    history.replaceState(null, '', link(selection));
    clearTimeout(typing);
    typing = setTimeout(load, delay);
    api.show();
  }

  const total = () => EVERY_STATE.reduce((sum, state) => sum + counts[state], 0);

  function worstLinks() {
    const others = counts.failing + counts.late - worst.length;
    return worst.length > 0 && [
      worst.map(({ plugin }, at) => [at > 0 && ', ', h('a', { href: `#/plugins/${plugin}` }, plugin)]),
      others > 0 && ` and ${number(others)} more`,
    ];
  }

  /** @type {(state: string, label: string, jobs: number) => unknown} */
  const stateButton = (state, label, jobs) =>
    h('button', { 'aria-pressed': `${selection.state === state}`, onclick: () => choose({ state }) }, label, ' ', h('small', null, number(jobs)));

  const controls = () => h('div', { class: 'head' }, h('h2', { id: 'jobs-title' }, 'Jobs'),
    h('div', { class: 'choice states', role: 'group', 'aria-label': 'Health' },
      stateButton('', 'All', total()),
      EVERY_STATE.map((state) => stateButton(state, STATES[state].label, counts[state]))),
    h('select', {
      id: 'job-sort', 'aria-label': 'Order of jobs',
      onchange: (/** @type {{target: HTMLSelectElement}} */ event) => choose({ sort: event.target.value }),
    }, [['', 'By health'], [NEXT_RUN, 'By next run']].map(([value, label]) => h('option', { value, selected: value === selection.sort }, label))),
    h('input', {
      type: 'search', id: 'job-search', placeholder: 'Search by name', 'aria-label': 'Search jobs by name',
      autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false', maxlength: 128, value: selection.search,
      oninput: (/** @type {{target: HTMLInputElement}} */ event) => choose({ search: event.target.value }, TYPING_PAUSE_MS),
    }));

  function placeholder() {
    if (!shown) return error ? 'The list is not available.' : 'Loading…';
    if (total() === 0) return ['No jobs yet. Deploy some with ', h('code', null, 'aedile apply'), '.'];
    const showAll = () => {
      choose({ search: '', state: '' });
      document.getElementById('job-search')?.focus();
    };
    return ['No job matches. ', h('button', { class: 'quiet', onclick: showAll }, 'Show all jobs')];
  }

  /** @param {Listing & {offset: number}} listing */
  function pager(listing) {
    /** @type {(label: string, page: number) => unknown} */
    const turn = (label, page) => {
      const exists = page >= 1 && page <= lastPage(listing);
      /** @param {MouseEvent} event */
      const onclick = (event) => {
        if (!exists) return;
        choose({ page });
        const isByPointer = event.detail > 0;
        if (isByPointer) document.getElementById('jobs')?.scrollIntoView();
      };
      // `disabled` would take the focus away on the last page.
      return h('button', { 'aria-disabled': `${!exists}`, onclick }, label);
    };
    const hasPages = lastPage(listing) > 1;
    return h('nav', { 'aria-label': 'Pages of jobs' },
      h('span', { id: 'job-range', role: 'status' },
        hasPages && `${number(listing.offset + 1)}–${number(listing.offset + listing.jobs.length)} of `, count(listing.total, 'job')),
      hasPages && [turn('Previous', selection.page - 1), turn('Next', selection.page + 1)]);
  }

  return {
    load,
    worstLinks,
    /** @param {string} fragment */
    select(fragment) {
      selection = parseSelection(fragment);
      shown = null;
      // A redraw leaves the text of a focused field alone.
      document.getElementById('job-search')?.blur();
    },
    /** @param {Counts} latest */
    setCounts(latest) {
      counts = latest;
    },
    verdict: () => verdict(counts, null),
    /** @param {string | null} doubt See `verdict`. */
    banner(doubt) {
      const overall = verdict(counts, doubt);
      const tally = EVERY_STATE.filter((state) => counts[state] > 0).map((state) => `${number(counts[state])} ${state}`).join(', ');
      return h('section', { class: `verdict ${overall.colour}`, id: 'verdict', key: 'verdict' },
        symbol(overall),
        h('div', null,
          h('h1', { 'aria-live': 'polite' }, overall.headline),
          h('p', null, (overall.brief && worstLinks()) || tally),
          overall.brief && doubt && h('p', null, `${doubt}.`)));
    },
    /** @type {(row: (job: Health, report?: Report) => unknown, note: string | false) => unknown} */
    view: (row, note) => h('section', { id: 'jobs', key: 'jobs', 'aria-labelledby': 'jobs-title' },
      controls(),
      error && h('p', { class: 'notice warn', key: 'error', role: 'alert' }, `Cannot update the list: ${error}`),
      h('div', { class: 'panel jobs' }, columnTitles(),
        h('ul', { class: 'list', id: 'job-list' }, shown?.jobs.length
          ? shown.jobs.map((job) => h('li', { key: job.plugin, id: `plugin-${job.plugin}` }, row(job, shown?.activity[job.plugin])))
          : h('li', { class: 'calm none' }, placeholder()))),
      h('div', { class: 'foot' }, legend(), h('span', null, `Times in ${ZONE}`, note && `. ${note}.`), shown && pager(shown))),
  };
}
