// Asks the node, keeps what it says, and draws the page when that changes.

import { confirm, toast, token } from './dialog.js';
import { draw, h } from './dom.js';
import { createJobs } from './jobs.js';
import { createRequested, parseSelection } from './requested.js';
import { createSchedule } from './schedule.js';
import { createTasks } from './tasks.js';
import { databaseNow, page, top } from './view.js';

// The node speaks every two seconds at least.
const SILENCE = 6000;
const STEP = 250;
// The number of runs whose lines a plugin's page shows.
const LOG_RUNS = 5;

const state = {
  link: 'connecting',
  why: null,
  page: '',
  plugin: null,
  overview: null,
  at: 0,
  usage: null,
  usageError: null,
  curve: [],
  span: 'hour',
  over: null,
  runs: [],
  filter: { plugin: '', failed: false },
  nodes: null,
  nodesAt: 0,
  leases: null,
  leasesAt: 0,
  open: new Set(),
  history: new Map(),
  settings: new Map(),
  pluginErrors: new Map(),
  details: new Map(),
  token: sessionStorage.getItem('token'),
};

function show() {
  draw(document.getElementById('top'), top(state, act));
  draw(document.getElementById('main'), page(state, act));
  const leader = state.overview?.leader;
  const node = leader && `${leader.here ? '●' : '○'} ${state.overview.node.node}`;
  document.title = [act.jobs.verdict().brief, node, 'Aedile'].filter(Boolean).join(' – ');
}

const headers = (more) => (state.token ? { Authorization: `Bearer ${state.token}`, ...more } : { ...more });

async function ask(path, signal) {
  const response = await fetch(`/api/v1/${path}`, { headers: headers(), signal });
  if (response.status === 401) locked();
  const body = await response.json();
  if (!response.ok) throw new Error(body.message);
  return body;
}

function locked() {
  // A token that was right is so no more, or none was given.
  sessionStorage.removeItem('token');
  state.token = null;
  if (!state.overview) state.link = 'locked';
  show();
}

// What is not told by itself. A failure is seen by the stream too, which says so.
const quietly = (work) => work.catch(() => {});

const loadRuns = () => quietly((async () => {
  const query = runsQuery();
  const { runs } = await ask(`runs?${query}`);
  if (query !== runsQuery()) return;
  state.runs = runs;
  show();
  if (state.plugin) await Promise.all(runs.slice(0, LOG_RUNS).map(({ run }) => loadDetail(run)));
})());

function runsQuery() {
  const plugin = state.plugin ?? state.filter.plugin;
  return `${new URLSearchParams({ limit: 100, failed: state.filter.failed, ...(plugin && { plugin }) })}`;
}

const loadDetail = (run) => quietly((async () => {
  state.details.set(run, await ask(`runs/${encodeURIComponent(run)}`));
  show();
})());

const loadCurve = () => quietly((async () => {
  state.curve = (await ask(`backlog?span=${state.span}`)).points;
  show();
})());

async function loadUsage() {
  try {
    state.usage = await ask('usage');
    state.usageError = null;
  } catch (error) {
    state.usageError = error.message;
  }
  show();
}

const loadNodes = () => quietly((async () => {
  state.nodes = await ask('nodes');
  state.nodesAt = performance.now();
  show();
})());

const loadLeases = () => quietly((async () => {
  state.leases = await ask('leases');
  state.leasesAt = performance.now();
  show();
})());

async function loadPlugin(name) {
  try {
    state.history.set(name, (await ask(`plugins/${name}/history`)).revisions);
    const [plugin, keys] = await Promise.all([ask(`plugins/${name}`), ask(`plugins/${name}/keys`)]);
    state.settings.set(name, { plugin, keys });
    state.pluginErrors.delete(name);
  } catch (error) {
    state.pluginErrors.set(name, error.message);
  }
  show();
}

// Idle runs and the passing of time change a job's row without an event.
function loadHealth() {
  if (state.plugin) loadPlugin(state.plugin);
  else if (state.page === '') act.jobs.load();
}

function loadAll() {
  loadUsage();
  loadCurve();
  loadNodes();
  loadLeases();
  loadPage();
}

function loadPage() {
  act.requested.load();
  if (state.page === 'operations') act.tasks.load();
  else if (state.page !== 'requests') loadRuns();
  loadHealth();
}

// Pages are `#/`, `#/operations`, `#/requests` and `#/plugins/NAME`. Other fragments are anchors.
function route() {
  const [, name = '', plugin = null] = location.hash.match(/^#\/(?:(operations)|plugins\/([\w.-]+))$/) ?? [];
  if (location.hash && !location.hash.startsWith('#/')) return;
  const requests = parseSelection(location.hash);
  act.requested.select(plugin ? { plugin } : requests);
  act.jobs.select(location.hash);
  act.schedule.discard();
  state.settings.clear();
  const other = requests ? 'requests' : name;
  Object.assign(state, { page: plugin ? 'plugin' : other, plugin, runs: [], filter: { plugin: '', failed: false } });
  show();
  window.scrollTo(0, 0);
  if (state.link === 'live') loadPage();
}

async function change(path, body) {
  const response = await fetch(`/api/v1/${path}`, {
    method: 'POST',
    headers: headers({ 'Content-Type': 'application/json' }),
    body: JSON.stringify(body),
  });
  const answer = await response.json();
  if (response.status === 401) locked();
  if (!response.ok) throw new Error(answer.message);
  return answer;
}

async function unlock() {
  const given = await token(async (text) => {
    const response = await fetch('/api/v1/status', { headers: { Authorization: `Bearer ${text}` } });
    if (!response.ok) throw new Error((await response.json()).message);
  });
  if (!given) return false;
  state.token = given;
  sessionStorage.setItem('token', given);
  show();
  connect();
  return true;
}

const QUESTIONS = {
  enable: (name) => [`Enable ${name}?`, 'The plugin will resume running on the leader.', 'Enable'],
  disable: (name) => [`Disable ${name}?`, 'The plugin will stop on all nodes until you enable it again. A tick in progress finishes first.', 'Disable'],
  promote: (name) => [`Promote the canary of ${name}?`, 'It will replace the live version, with its own settings, without waiting for its remaining dry runs.', 'Promote'],
  withdraw: (name) => [`Withdraw the candidate of ${name}?`, 'The live version will keep running with its current settings.', 'Withdraw'],
  rollback: (name, to) => [`Roll back ${name} to revision ${to}?`, 'This restores the module, configuration, schedule and limits of that revision. Grants revoked since then stay revoked.', 'Roll back'],
};

const FORCE = h('label', { class: 'check' }, h('input', { type: 'checkbox', name: 'force' }), 'Force: skip the preflight');

const preflightOf = ({ preflight }) => (preflight?.summary ? [`Preflight: ${preflight.summary}`] : []);

// What a rollback would do, or why its preflight refuses it.
async function previewRollback(name, revision, to) {
  toast('Running the preflight…');
  try {
    const found = await change(`plugins/${name}/rollback`, { revision, to, dry_run: true });
    return [...preflightOf(found), ...found.notes];
  } catch (error) {
    return [error.message];
  }
}

const authorize = async () => Boolean(state.token) || unlock();

const api = { get: ask, post: change, authorize, show, now: () => databaseNow(state) };

const act = {
  jobs: createJobs(api),
  schedule: createSchedule(api, loadPlugin),
  tasks: createTasks(api),
  requested: createRequested(api),
  unlock,
  lock() {
    sessionStorage.removeItem('token');
    state.token = null;
    show();
    connect();
  },
  async change(name, what, revision, to) {
    if (!(await authorize())) return;
    const [title, text, button] = QUESTIONS[what](name, to);
    const isRollback = what === 'rollback';
    const preview = isRollback ? await previewRollback(name, revision, to) : [];
    const fields = [...preview.map((line) => h('p', { class: 'notice warn' }, line)), isRollback && FORCE];
    const done = await confirm({ title, text, button, fields }, ({ force, ...by }) =>
      change(`plugins/${name}/${what}`, { ...by, revision, ...(to && { to, force: Boolean(force) }) }));
    if (!done) return;
    const news = [...preflightOf(done), ...done.notes].filter((line) => !preview.includes(line));
    toast([done.outcome === 'unchanged' ? 'No change was needed.' : `${button}: done.`, ...news].join(' '));
    loadHealth();
  },
  async measure() {
    if (!(await authorize())) return;
    try {
      state.usage = await change('usage/refresh', {});
    } catch (error) {
      toast(`Cannot measure the store: ${error.message}`);
    }
    show();
  },
  async stepDown() {
    if (!(await authorize())) return;
    const { holder, epoch } = state.overview.leader;
    const done = await confirm({
      title: 'Ask the leader to step down?',
      text: `${holder} will finish its ticks, release the lease and not compete for it for one minute. If there is no other node, maintenance pauses until then.`,
      button: 'Step down',
    }, (by) => change('lease/step-down', { ...by, epoch }));
    if (done) toast(done.notes.join(' '));
  },
  openRun(run) {
    if (!state.open.delete(run)) {
      state.open.add(run);
      loadDetail(run);
    }
    show();
  },
  openGroup(key, runs) {
    if (state.open.delete(key)) runs.forEach(({ run }) => state.open.delete(run));
    else state.open.add(key);
    show();
  },
  filter(change) {
    Object.assign(state.filter, change);
    loadRuns();
  },
  span(span) {
    state.span = span;
    show();
    loadCurve();
  },
  over(over) {
    state.over = over;
    show();
  },
};

const revisions = (overview) => overview?.plugins.map(({ status: { revision, wanted } }) =>
  [revision, wanted?.number, wanted?.state]).join();

function heard(overview) {
  const news = overview.last_run !== state.overview?.last_run || revisions(overview) !== revisions(state.overview)
    || JSON.stringify(overview.health) !== JSON.stringify(state.overview?.health);
  const hasNewLeader = state.overview && overview.leader.holder !== state.overview.leader.holder;
  const again = state.link !== 'live';
  state.overview = overview;
  act.jobs.setCounts(overview.health);
  state.at = performance.now();
  state.link = 'live';
  show();
  if (again) loadAll();
  else if (news) loadPage();
  if (hasNewLeader) loadNodes();
}

let listening = null;

// Listen until the node is silent for too long; then begin anew.
async function listen(control) {
  const response = await fetch('/api/v1/events', { headers: headers(), signal: control.signal });
  if (response.status === 401) return locked();
  if (!response.ok) {
    state.why = (await response.json()).message;
    throw new Error(state.why);
  }
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let text = '';
  for (;;) {
    const silence = setTimeout(() => control.abort(), SILENCE);
    const { value, done } = await reader.read().finally(() => clearTimeout(silence));
    if (done) return null;
    text += value;
    const events = text.split('\n\n');
    text = events.pop();
    for (const event of events) {
      const data = event.split('\n').find((line) => line.startsWith('data: '));
      if (data) heard(JSON.parse(data.slice(6)));
    }
  }
}

async function connect() {
  listening?.abort();
  const control = new AbortController();
  listening = control;
  state.why = null;
  await quietly(listen(control));
  if (listening !== control) return;
  if (state.link !== 'locked') {
    state.link = 'lost';
    show();
    setTimeout(() => listening === control && connect(), 2000);
  }
}

setInterval(() => state.overview && show(), STEP);
// Whoever is not let in does not go on asking.
const regularly = (work, ms) => setInterval(() => state.link === 'live' && work(), ms);
regularly(loadCurve, 10_000);
regularly(loadUsage, 15_000);
regularly(() => state.usage?.refreshing && loadUsage(), 1000);
regularly(loadNodes, 15_000);
regularly(loadLeases, 15_000);
regularly(loadPage, 15_000);
regularly(() => act.tasks.slots.parked.value?.requests.length && act.tasks.load(), 1000);
regularly(() => act.requested.hasUnfinished() && act.requested.load(), 1000);
regularly(() => !document.hidden && loadHealth(), 3000);
window.onhashchange = route;
route();
connect();
