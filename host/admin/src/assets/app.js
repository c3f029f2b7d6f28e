// Asks the node, keeps what it says, and draws the page when that changes.

import { confirm, toast, token } from './dialog.js';
import { draw, h } from './dom.js';
import { createJobs } from './jobs.js';
import { createRefresher } from './refresh.js';
import { createRequested, parseSelection } from './requested.js';
import { createRunPage } from './run.js';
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
  roster: null,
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

const refresh = createRefresher();

function show() {
  draw(document.getElementById('top'), top(state, act));
  draw(document.getElementById('main'), page(state, act));
  const leader = state.overview?.leader;
  const node = leader && `${leader.here ? '●' : '○'} ${state.overview.node.node}`;
  document.title = [act.jobs.verdict().brief, node, 'Aedile'].filter(Boolean).join(' – ');
}

const headers = (more) => (state.token ? { Authorization: `Bearer ${state.token}`, ...more } : { ...more });

// Whether this node shows settings and logs only with a token that the page does not have.
const lacksToken = () => Boolean(state.overview?.writes) && !state.token;

async function ask(path, signal) {
  const response = await fetch(`/api/v1/${path}`, { headers: headers(), signal });
  if (response.status === 401) locked();
  const text = await response.text();
  refresh.spend(text.length);
  const body = JSON.parse(text);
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
  if (state.plugin) await Promise.all(runs.slice(0, LOG_RUNS).map(loadDetail));
})());

function runsQuery() {
  const plugin = state.plugin ?? state.filter.plugin;
  return `${new URLSearchParams({ limit: 100, failed: state.filter.failed, ...(plugin && { plugin }) })}`;
}

// An entry is read again only if it has grown, or a while after a failure.
const requestedDetails = new Map();

const loadDetail = ({ run, ended }) => quietly((async () => {
  if (lacksToken() || requestedDetails.get(run) === ended) return;
  requestedDetails.set(run, ended);
  try {
    state.details.set(run, await ask(`runs/${encodeURIComponent(run)}`));
  } catch {
    setTimeout(() => requestedDetails.delete(run), SILENCE);
  }
  show();
})());

const loadCurve = () => quietly((async () => {
  if (state.overview.standalone) return;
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
  state.nodes = await ask('nodes?brief=true');
  state.nodesAt = performance.now();
  show();
})());

const loadLeases = () => quietly((async () => {
  state.leases = await ask('leases');
  state.leasesAt = performance.now();
  show();
})());

async function loadPlugin(name) {
  if (lacksToken()) return;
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
  if (state.plugin) return loadPlugin(state.plugin);
  return state.page === '' && act.jobs.load();
}

function loadHistory() {
  if (state.page === 'operations') return act.tasks.load();
  if (state.page === 'run') return act.run.load();
  return state.page !== 'requests' && loadRuns();
}

function loadAll() {
  loadUsage();
  loadCurve();
  loadNodes();
  loadLeases();
  loadPage();
}

const pageLoads = () => [loadHealth, loadHistory, act.requested.load];

const loadPage = () => pageLoads().forEach((load) => load());

// Pages are `#/`, `#/operations`, `#/requests`, `#/plugins/NAME` and `#/plugins/NAME/runs/RUN`.
// Other fragments are anchors.
function route() {
  const [, name = '', plugin = null, key] = location.hash.match(/^#\/(?:(operations)|plugins\/([\w.-]+)(?:\/runs\/(\w+))?)$/) ?? [];
  if (location.hash && !location.hash.startsWith('#/')) return;
  const requests = parseSelection(location.hash);
  act.requested.select(plugin && !key ? { plugin } : requests);
  act.run.select(key ? { plugin, key } : null);
  act.jobs.select(location.hash);
  act.schedule.discard();
  // The strip keeps the focus from one run to the next.
  if (plugin !== state.plugin) state.settings.clear();
  const other = requests ? 'requests' : name;
  Object.assign(state, { page: (key && 'run') || (plugin && 'plugin') || other, plugin, runs: [], filter: { plugin: '', failed: false } });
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
  if (state.link === 'live') loadPage();
  return true;
}

const QUESTIONS = {
  enable: (name) => [`Enable ${name}?`, 'The job will resume running on the leader.', 'Enable'],
  disable: (name) => [`Disable ${name}?`, 'The job will stop on all nodes until you enable it again. A tick in progress finishes first.', 'Disable'],
  promote: (name) => [`Promote the canary of ${name}?`, 'It will replace the live version, with its own settings, whatever its dry runs have shown.', 'Promote'],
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
  run: createRunPage(api),
  unlock,
  lacksToken,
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
  async approve(held) {
    await act.requested.approve(held);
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
  detail(entry) {
    loadDetail(entry);
    return state.details.get(entry.run)?.detail;
  },
  toggle(key, runs = []) {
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

function heardRoster(roster) {
  state.roster = { ...roster, byName: new Map(roster.plugins.map((plugin) => [plugin.name, plugin])) };
  if (state.link === 'live') refresh.soon(...pageLoads());
}

function heard(overview) {
  const news = overview.last_run !== state.overview?.last_run
    || JSON.stringify(overview.health) !== JSON.stringify(state.overview?.health);
  const hasNewLeader = state.overview && overview.leader.holder !== state.overview.leader.holder;
  const again = state.link !== 'live';
  state.overview = overview;
  act.jobs.setCounts(overview.health);
  state.at = performance.now();
  state.link = 'live';
  show();
  if (again) loadAll();
  else if (news) refresh.soon(...pageLoads());
  if (hasNewLeader) loadNodes();
}

let listening = null;

// Listen until the node is silent for too long; then begin anew.
async function listen(control) {
  const response = await fetch('/api/v1/dashboard-events', { headers: headers(), signal: control.signal });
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
      if (data) (event.startsWith('event: roster') ? heardRoster : heard)(JSON.parse(data.slice(6)));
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
const regularly = (ms, loads, isWanted = () => true) =>
  setInterval(() => state.link === 'live' && isWanted() && refresh.soon(...loads), ms);
regularly(10_000, [loadCurve], () => state.page === '');
regularly(15_000, [loadUsage, loadNodes, loadLeases, ...pageLoads()]);
regularly(1000, [loadUsage], () => state.usage?.refreshing);
regularly(1000, [act.tasks.load], () => act.tasks.slots.parked.value?.requests.length);
regularly(1000, [act.requested.load], act.requested.hasUnfinished);
regularly(3000, [loadHealth], () => !document.hidden);
window.onhashchange = route;
route();
connect();
