// What the page shows, made of what is known.

import { BYTES, curve } from './chart.js';
import { h } from './dom.js';
import { durationsCard } from './durations.js';
import { symbol } from './health.js';
import { heldNotice } from './held.js';
import { columnTitles, jobRow } from './job.js';
import { operations } from './operations.js';
import { chip } from './parts.js';
import { pluginCards, sqlCard } from './plugin.js';
import { rolloutCard } from './rollout.js';
import { logLine } from './run.js';
import { runRows, runningRow } from './runs.js';
import { backup, storage } from './storage.js';
import { ago, bytes, count, moment, nearestSecond, number, span } from './text.js';

const ROLES = {
  holder: ['good', 'leader'],
  follower: ['calm', 'follower'],
  starting: ['calm', 'starting'],
  ineligible: ['warn', 'ineligible'],
  unreachable: ['bad', 'database unreachable'],
  'wrong-role': ['bad', 'database read-only'],
  stopped: ['calm', 'stopped'],
  'former-holder': ['warn', 'former leader'],
  gone: ['bad', 'offline'],
};

// The time of the node that tells, now.
export const now = (s) => s.overview.now + (performance.now() - s.at);

export const databaseNow = (s) => now(s) + (s.overview.clock_offset_ms ?? 0);

export function top(s, act) {
  const links = {
    connecting: ['calm', 'connecting'],
    live: ['calm', 'live'],
    lost: ['bad', 'no connection'],
    locked: ['warn', 'locked'],
  };
  const [kind, text] = links[s.link];
  const verdict = act.jobs.verdict();
  return [
    h('a', { class: 'brand', href: '#/' }, h('img', { src: '/assets/icon.svg', alt: '', width: 28, height: 28 }),
      h('span', null, 'Aedile')),
    s.overview && h('span', { class: 'where' }, s.overview.node.node),
    verdict.brief !== '' && h('a', { class: `chip ${verdict.colour}`, id: 'alarm', key: 'alarm', href: '#/', title: verdict.headline }, symbol(verdict), verdict.brief),
    h('span', { class: 'gap' }),
    s.overview && h('nav', { 'aria-label': 'Pages' }, [['', 'Overview'], ['requests', 'Requests'], ['operations', 'Operations']].map(([to, name]) =>
      h('a', { href: `#/${to}`, 'aria-current': s.page === to && 'page' }, name))),
    h('span', { class: `link ${kind}`, id: 'link' }, text),
    s.token
      ? h('button', { class: 'quiet', onclick: act.lock }, 'Lock')
      : (s.link === 'locked' || s.overview?.writes) && h('button', { onclick: act.unlock, id: 'unlock' }, 'Unlock'),
  ];
}

// What the node says of itself, if it says anything.
const lost = (s) => `${s.why ? `${s.why[0].toUpperCase()}${s.why.slice(1)}.` : 'The node is not responding.'} Retrying every few seconds.`;

function stale(s) {
  if (s.link !== 'lost') return null;
  return h('p', { class: 'banner', role: 'alert', id: 'stale', key: 'stale' },
    h('strong', null, 'The node is not responding. '),
    `Showing data from ${span(performance.now() - s.at)} ago. Retrying every few seconds.`);
}

function lease(s) {
  const { leader, node, ready, dialect } = s.overview;
  const gone = performance.now() - s.at;
  const left = leader.left_ms === null ? null : Math.max(0, leader.left_ms - gone);
  s.most = leader.epoch === s.epoch ? Math.max(s.most ?? 0, leader.left_ms ?? 0) : leader.left_ms ?? 0;
  s.epoch = leader.epoch;
  const share = left === null || !s.most ? 0 : Math.min(1, left / s.most);
  const name = leader.here ? 'This node' : leader.holder;
  return h('section', { class: 'panel lease', 'aria-labelledby': 'lease' },
    h('h2', { id: 'lease' }, 'Lease'),
    leader.holder
      ? h('p', { class: 'who', id: 'leader' }, h('strong', null, name), ' is the leader')
      : h('p', { class: 'who bad', id: 'leader' }, h('strong', null, 'No leader'),
        leader.leaderless_ms !== null && ` for ${span(leader.leaderless_ms + gone)}`),
    h('div', { class: 'bar', role: 'presentation' },
      h('div', { class: share < 0.25 && leader.holder ? 'low' : '', style: { width: `${(share * 100).toFixed(1)}%` } })),
    h('dl', { class: 'facts' },
      h('div', null, h('dt', null, leader.here ? 'Authority left' : 'Lease left'),
        h('dd', { id: 'left' }, left === null ? '–' : `${(left / 1000).toFixed(1)} s`)),
      h('div', null, h('dt', null, 'Epoch'), h('dd', { id: 'epoch' }, number(leader.epoch))),
      h('div', null, h('dt', null, 'Log row'), h('dd', { id: 'row' }, number(node.applied_index),
        s.overview.log_lag > 0 && `, ${number(s.overview.log_lag)} behind`))),
    !s.overview.standalone && h('p', { class: 'note', id: 'dialect' }, 'PicoMQ dialect: ', h('strong', null, dialect.name ?? 'none yet'),
      dialect.verified_at === null
        ? ', not verified yet.'
        : `, verified ${span(Math.max(0, now(s) - dialect.verified_at))} ago.`),
    leader.frozen && h('p', { class: 'note bad', id: 'frozen' },
      h('strong', null, 'All maintenance is frozen'), ` by ${leader.frozen} until the freeze expires or you `,
      h('a', { href: '#/operations' }, 'unfreeze it'), '.'),
    leader.native && h('p', { class: 'note' },
      'A PicoMQ node holds the lease and runs maintenance. Aedile stays on standby unless started with --take-over.'),
    node.role !== 'holder' && node.role !== 'follower' && node.detail && h('p', { class: 'note' }, node.detail),
    h('ul', { class: 'checks', 'aria-label': 'Readiness checks' },
      ready.checks.map((check) => h('li', { class: check.ok ? 'good' : 'bad', title: check.reason },
        check.name, !check.ok && h('span', null, check.reason ?? 'not ready')))));
}

// The status of the node that runs a plugin. Only it knows what that plugin's work has found.
function runner(s, name) {
  const entry = s.roster.byName.get(name);
  const other = entry?.leads && entry.node && s.nodes?.nodes.find(({ node }) => node === entry.node);
  return other?.status ?? s.overview.node;
}

// What needs attention apart from the jobs' health, each as a colour, a title and a text.
function problems(s) {
  const { node } = s.overview;
  const lines = [];
  const add = (kind, title, text) => lines.push([kind, title, text]);
  if (node.log) add('bad', 'Metadata log', node.log);
  if (node.store_suspect) add('bad', 'Storage', node.store_suspect);
  for (const held of s.overview.lost_holds) add('bad', 'Hold', `${held} has disappeared from the store`);
  if (s.overview.standalone_warning) add('warn', 'Database', s.overview.standalone_warning);
  if (s.overview.dialect.restriction) add('warn', 'Dialect', s.overview.dialect.restriction);
  for (const plugin of s.roster.plugins) {
    const where = plugin.node ?? node.node;
    const wanted = plugin.wanted;
    if (wanted?.state === 'needs-approval') {
      add('warn', plugin.name, `revision ${wanted.number} needs grants: ${wanted.command}`);
    } else if (wanted?.reason) add('warn', plugin.name, `revision ${wanted.number} cannot run on ${where}: ${wanted.reason}`);
    if (wanted?.awaits_promotion) add('warn', plugin.name, `the canary of revision ${wanted.number} waits for you to promote it, because ${wanted.awaits_promotion}`);
    const back = plugin.rolled_back_from;
    if (back) add('warn', plugin.name, `revision ${back.number} was rolled back by ${back.by}: ${back.why}`);
  }
  const told = new Set(s.roster.plugins.filter(({ wanted }) => wanted?.state === 'needs-approval').map(({ name }) => name));
  for (const problem of s.roster.problems.filter(({ plugin }) => !told.has(plugin))) {
    add('warn', [problem.plugin, problem.origin].filter(Boolean).join(', '), problem.text);
  }
  for (const problem of node.parked_problems) add('warn', problem.key, problem.text);
  if (node.stop_file) {
    add('warn', 'Stop file', node.stop_file.problem ?? `${node.stop_file.path} stops ${node.stop_file.plugins.join(', ')}`);
  }
  const leader = runner(s, s.overview.standalone ? 'backup' : 'cleaner');
  if (leader !== node) {
    if (leader.store_suspect) add('bad', `Storage on ${leader.node}`, leader.store_suspect);
    for (const problem of leader.problems.filter(({ text }) => s.roster.problems.every((own) => own.text !== text))) {
      add('warn', `${problem.plugin ?? problem.origin} on ${leader.node}`, problem.text);
    }
  }
  const { orphans } = runner(s, 'orphans');
  if (orphans?.held) add('warn', 'Orphans', `deletion suspended: ${orphans.held}`);
  for (const [reason, marks] of node.parked_reasons) add('warn', 'Parked', `${count(marks, 'object')}: ${reason}`);
  const conflict = leader.conflicts[0];
  if (conflict) {
    add('warn', 'Conflicts', `${count(leader.backlog.conflicts, 'mark')}; object ${conflict.id}: ${conflict.reason}`);
  }
  for (const note of node.store_notes) add('calm', 'Storage', note);
  return lines;
}

function concerns(s, act) {
  const lines = problems(s);
  const verdict = act.jobs.verdict();
  if (verdict.brief) lines.unshift([verdict.colour, verdict.headline, act.jobs.worstLinks()]);
  return h('section', { class: 'panel concerns', 'aria-labelledby': 'concerns' },
    h('h2', { id: 'concerns' }, 'Needs attention'),
    lines.length === 0
      ? h('p', { class: 'calm' }, 'No problems.')
      : h('ul', null, lines.map(([kind, title, text], at) =>
        h('li', { key: `${at}`, class: kind }, h('strong', null, title), h('span', null, text)))));
}

function tile(s, act, { id, title, value, now: current, sub }) {
  const over = s.over?.id === id ? s.over.point : null;
  return h('article', { class: 'panel tile', key: id },
    h('h3', null, title),
    h('p', { class: 'figure', id: `figure-${id}` }, number(current)),
    h('p', { class: 'sub' }, sub),
    curve(s.curve, value, title, over, (point) => act.over(point && { id, point })));
}

function results(s, act) {
  const id = 'reclaimed';
  const gained = (point) => Math.max(0, point.reclaimed_bytes - s.curve[0].reclaimed_bytes);
  const over = s.over?.id === id ? s.over.point : null;
  return storage({
    totals: s.overview.reclaimed,
    latest: s.usage,
    loadError: s.usageError,
    archive: s.nodes?.backup ?? null,
    now: databaseNow(s),
    measure: s.overview.writes ? act.measure : null,
    chart: [
      s.curve.length > 1 && h('p', { class: 'sub' },
        `${bytes(gained({ reclaimed_bytes: s.overview.reclaimed.bytes }))} in the last ${span(now(s) - s.curve[0].at)}`),
      curve(s.curve, gained, 'Bytes reclaimed', over, (point) => act.over(point && { id, point }), BYTES),
    ],
  });
}

function backlog(s, act) {
  const { conflicts, backed_off } = runner(s, 'cleaner').backlog;
  const waits = { ...s.overview.node.backlog, conflicts, backed_off };
  const { orphans } = runner(s, 'orphans');
  const oldest = s.overview.oldest_ms;
  const aside = (point) => point.parked + point.conflicts + point.backed_off;
  return h('section', { 'aria-labelledby': 'backlog' },
    h('div', { class: 'head' }, h('h2', { id: 'backlog' }, 'Backlog'),
      h('div', { class: 'choice', role: 'group', 'aria-label': 'Time range' },
        ['hour', 'day'].map((of) => h('button', { 'aria-pressed': `${s.span === of}`, onclick: () => act.span(of) }, `Last ${of}`)))),
    h('div', { class: 'tiles' },
      tile(s, act, {
        id: 'destroyed', title: 'Pending deletion', value: (point) => point.destroyed, now: waits.destroyed,
        sub: [
          oldest != null && `oldest waiting at least ${span(oldest)}`,
          waits.held && `${number(waits.held)} held`,
          waits.waiting && `${number(waits.waiting)} in the undelete window`,
        ].filter(Boolean).join(', ') || (waits.destroyed ? 'none can be deleted yet' : 'the queue is empty'),
      }),
      tile(s, act, {
        id: 'aside', title: 'Blocked deletions', value: aside, now: aside(waits),
        sub: [[waits.parked, 'parked'], [waits.conflicts, 'in conflict'], [waits.backed_off, 'awaiting retry']]
          .filter(([some]) => some).map(([some, what]) => `${number(some)} ${what}`).join(', ') || 'no failures or conflicts',
      }),
      tile(s, act, {
        id: 'reservations', title: 'Reservations', value: (point) => point.reservations, now: waits.reservations,
        sub: 'uploads not yet committed',
      }),
      tile(s, act, {
        id: 'objects', title: 'Live objects', value: (point) => point.objects, now: waits.objects,
        sub: orphans ? `plus ${count(orphans.orphans, 'orphan')} (${bytes(orphans.bytes)})` : 'in the catalog',
      })));
}

function reporter(s, { node, leads, seen }) {
  const age = seen !== null && ago(seen, databaseNow(s));
  return `${node}${leads ? '' : ' (not the leader)'}${age ? `, ${age}` : ''}`;
}

function history(s, act, report) {
  const plugin = report.status;
  const revisions = s.history.get(plugin.name);
  const limits = plugin.limits;
  return h('section', { class: 'panel more details', id: `more-${plugin.name}`, key: 'details', 'aria-labelledby': 'details' },
    h('h2', { id: 'details' }, 'Details'),
    h('dl', { class: 'facts' },
      h('div', null, h('dt', null, 'Module'), h('dd', null, h('code', { title: plugin.digest }, plugin.digest.slice(0, 12) || '–'))),
      h('div', null, h('dt', null, 'Source'), h('dd', null, plugin.origin || '–')),
      h('div', null, h('dt', null, 'Reported by'), h('dd', null, reporter(s, report))),
      h('div', null, h('dt', null, 'State'), h('dd', null, plugin.state)),
      s.settings.get(plugin.name)?.plugin.on_probation && h('div', null, h('dt', null, 'Probation'), h('dd', null, 'until a tick completes work')),
      h('div', null, h('dt', null, 'Ticks'), h('dd', null, `${number(plugin.ticks)}, ${number(plugin.failed)} failed`)),
      h('div', null, h('dt', null, 'Memory'), h('dd', null, `${bytes(plugin.last?.peak_memory ?? 0)} of ${bytes(limits.memory)}`)),
      h('div', null, h('dt', null, 'CPU time'), h('dd', null, `${span(plugin.last?.cpu_ms ?? 0)} of ${span(limits.cpu_ms)}`))),
    Object.keys(plugin.metrics).length > 0 && h('dl', { class: 'facts own' },
      Object.entries(plugin.metrics).map(([name, value]) =>
        h('div', null, h('dt', null, name.replaceAll('_', ' ')), h('dd', null, number(value))))),
    h('h3', null, 'Revisions'),
    !revisions && h('p', { class: 'calm' }, 'Loading…'),
    revisions?.length === 0 && h('p', { class: 'calm' }, 'No revisions. Each node uses its local configuration.'),
    revisions?.length > 0 && h('ol', { class: 'revisions' }, revisions.map((entry, at) => {
      const record = entry.record;
      if (!record) return h('li', { key: `r${at}` }, h('span', null, entry.damaged));
      return h('li', { key: `r${at}` },
        h('span', { class: 'n' }, entry.revision),
        h('span', null, h('strong', null, record.action), record.version && ` ${record.version}`, ` by ${record.who}`,
          record.why && h('em', null, ` ${record.why}`)),
        h('time', { title: moment(record.at_ms) }, ago(record.at_ms, now(s))),
        at > 0 && !record.removed && s.overview.writes && h('button', {
          class: 'quiet',
          onclick: () => act.change(plugin.name, 'rollback', revisions[0].revision, entry.revision),
        }, 'Roll back to this'));
    })));
}

function scheduleFacts({ health, live }, report) {
  const { attempts, deadline_ms: deadline, idempotent } = live?.run_limits ?? {};
  const next = [health.next_run !== null && moment(nearestSecond(health.next_run)), report?.waits_for && `waits for ${report.waits_for.text}`];
  return h('dl', { class: 'facts' },
    h('div', null, h('dt', null, 'Next run'), h('dd', { id: 'next-run' }, next.filter(Boolean).join('; ') || '–')),
    attempts !== undefined && h('div', null, h('dt', null, 'Attempts'), h('dd', null, number(attempts))),
    deadline !== undefined && h('div', null, h('dt', null, 'Deadline'), h('dd', null, span(deadline))),
    idempotent && h('div', null, h('dt', null, 'Idempotent'), h('dd', null, 'Yes')));
}

function job(s, act, health, report) {
  const name = health.plugin;
  const isDisabled = report?.state === 'disabled';
  const newest = report?.newest ?? 0;
  const buttons = s.overview.writes && h('div', { class: 'acts', role: 'group', 'aria-label': name },
    h('button', { onclick: () => act.requested.start(name, newest), disabled: isDisabled }, 'Run now'),
    h('button', { onclick: () => act.change(name, isDisabled ? 'enable' : 'disable', newest) }, isDisabled ? 'Enable' : 'Disable'));
  const notice = report?.held && heldNotice(report.held, databaseNow(s), s.overview.writes && !isDisabled ? act.approve : null);
  return jobRow(health, { report, now: databaseNow(s), buttons, notice });
}

const jobs = (s, act) => act.jobs.view((health, report) => job(s, act, health, report),
  s.roster.plugins.some(({ node }) => node) && 'Runs on other nodes can take a minute to appear');

// Why the verdict must not be green even if no job is known to fail.
function doubt(s) {
  const { database, leader } = s.overview;
  if (s.link === 'lost') return 'Health may be out of date: the node is not responding';
  if (database.error || database.ago_ms === null) return 'Health may be out of date: the database has not answered';
  const [, subject, problem] = problems(s).find(([colour]) => colour === 'bad') ?? [];
  if (problem) return `${subject}: ${problem}`;
  if (leader.frozen) return 'All jobs are frozen';
  if (leader.native) return 'Aedile is on standby: PicoMQ holds the lease';
  return leader.holder ? null : 'There is no leader to run jobs';
}

const runContext = (s, act) => ({
  now: now(s), open: s.open, toggle: act.toggle, detail: act.detail, retry: s.overview.writes ? act.requested.retry : null,
  unlock: act.lacksToken() ? act.unlock : null,
  revision: (plugin) => s.roster.byName.get(plugin)?.revision,
});

function runs(s, act) {
  const names = s.roster.plugins.map(({ name }) => name);
  const running = s.overview.running.filter((run) => !s.filter.failed && [run.plugin, ''].includes(s.plugin ?? s.filter.plugin));
  return h('section', { 'aria-labelledby': 'runs' },
    h('div', { class: 'head' }, h('h2', { id: 'runs' }, 'Runs'),
      !s.plugin && h('label', { class: 'filter' }, h('span', { class: 'hidden' }, 'Job'),
        h('select', { value: s.filter.plugin, onchange: (event) => act.filter({ plugin: event.target.value }) },
          h('option', { value: '' }, 'All jobs'),
          names.map((name) => h('option', { key: name, value: name }, name)))),
      h('label', { class: 'filter' },
        h('input', { type: 'checkbox', checked: s.filter.failed, onchange: (event) => act.filter({ failed: event.target.checked }) }),
        'Failed only')),
    h('ul', { class: 'panel list', id: 'run-list' },
      running.map(runningRow),
      s.runs.length + running.length === 0 && h('li', { class: 'calm none' }, 'No runs. Idle ticks are not recorded.'),
      runRows(s.runs, s.plugin ? 50 : 15, runContext(s, act))));
}

// This node's role is streamed, so it is newer than the list's.
function role(s, node) {
  const isOwn = node.status?.holder === s.overview.node.holder;
  return ROLES[isOwn ? s.overview.node.role : node.role] ?? ['calm', '?'];
}

// How old it is what the database told, as it was asked for at this time.
function told(database, at) {
  if (database.error) return h('span', { class: 'warn' }, `database unreachable: ${database.error}`);
  return h('span', { class: 'calm' }, database.ago_ms === null
    ? 'not loaded yet'
    : `updated ${span(database.ago_ms + performance.now() - at)} ago`);
}

function nodes(s, act) {
  const { nodes: all, now: at, database } = s.nodes;
  return h('section', { 'aria-labelledby': 'nodes' },
    h('div', { class: 'head' }, h('h2', { id: 'nodes' }, 'Nodes'), told(database, s.nodesAt)),
    h('ul', { class: 'panel list nodes' }, all.map((node) =>
      h('li', { key: node.node, class: 'row' },
        h('strong', null, node.node),
        chip(...role(s, node)),
        h('span', { class: 'last' }, node.status?.detail || `${count(node.listed_plugins, 'job')}, log row ${number(node.applied_index)}`),
        h('span', { class: 'next' }, `${node.version}, seen ${ago(node.seen, at)}`)))),
    s.overview.writes && s.overview.leader.holder && !s.overview.leader.native && h('p', { class: 'under' },
      h('button', { onclick: act.stepDown, id: 'step-down' }, 'Ask the leader to step down…')));
}

// This node's own by its clock, the others' as the database told them.
function named(s) {
  const { leases, database } = s.leases;
  const others = leases.filter((of) => of.name !== 'shared');
  if (others.length === 0) return null;
  const here = (of) => s.overview.node.named_leases.find(({ name, role }) => name === of.name && role === 'holder');
  return h('section', { 'aria-labelledby': 'named' },
    h('div', { class: 'head' }, h('h2', { id: 'named' }, 'Named leases'), told(database, s.leasesAt)),
    h('ul', { class: 'panel list nodes', id: 'lease-list' }, others.map((of) => {
      const own = here(of);
      const holder = own?.holder ?? of.holder;
      return h('li', { key: of.name, class: 'row' },
        h('strong', null, of.name),
        holder ? chip('good', 'held') : chip('bad', of.frozen ? 'frozen' : 'no holder'),
        h('span', { class: 'last' }, holder ?? (of.frozen ? `by ${of.frozen}` : 'Its jobs are not running.')),
        h('span', { class: 'next' }, holder && `${span(own?.authority_ms ?? of.left_ms)} left`));
    })));
}

const lockedPanel = (act) => h('section', { class: 'panel locked', key: 'locked' },
  h('h2', null, 'Admin token required'),
  h('p', null, 'Enter the token that was set with --admin-token-file or AEDILE_ADMIN_TOKEN.'),
  h('button', { class: 'main', onclick: act.unlock }, 'Unlock'));

// The top of a job's page and of its runs' pages, followed by `rest`.
function jobPage(s, act, rest) {
  if (act.lacksToken()) return lockedPanel(act);
  const settings = s.settings.get(s.plugin);
  const error = s.pluginErrors.get(s.plugin);
  if (!settings && !error) return h('p', { class: 'loading', key: 'loading' }, 'Loading…');
  const { health, cluster: report } = settings?.plugin ?? {};
  return [
    h('h1', { class: 'hidden' }, s.plugin),
    error && h('p', { class: 'banner', role: 'alert', key: 'error' }, `Cannot ${settings ? 'update' : 'load'} this page: ${error}`),
    !report && !error && h('p', { class: 'panel calm none', key: 'absent' }, `${s.plugin} is not loaded on any node.`),
    health && h('section', { class: 'panel jobs single', id: `plugin-${s.plugin}`, key: 'health', 'aria-label': 'Health' },
      columnTitles(), job(s, act, health, report && { ...report.status, waits_for: report.waits_for, newest: settings.plugin.newest?.revision, held: settings.plugin.held })),
    rest(settings, health, report),
  ];
}

const runPage = (s, act) => jobPage(s, act, (settings, health) => [
  act.run.view(health?.recent ?? [], runContext(s, act)),
  settings && sqlCard(settings.plugin),
]);

function pluginPage(s, act) {
  const selected = s.over?.id === 'durations' ? s.over.point : null;
  const lines = s.runs.flatMap(({ run }) => [...s.details.get(run)?.detail.log ?? []].reverse()).slice(0, 50).reverse();
  return jobPage(s, act, (settings, health, report) => [
    health && [
      h('div', { class: 'cards', key: 'timing' },
        durationsCard(health.recent, databaseNow(s), selected, (point) => act.over(point && { id: 'durations', point })),
        act.schedule.view(settings.plugin, s.overview.writes, scheduleFacts(settings.plugin, report))),
    ],
    settings && rolloutCard(settings.plugin, databaseNow(s), s.overview.writes ? (what, revision) => act.change(s.plugin, what, revision) : null),
    settings && sqlCard(settings.plugin),
    report && history(s, act, report),
    settings && pluginCards(settings),
    act.requested.view(s.overview),
    h('section', { 'aria-labelledby': 'log' },
      h('div', { class: 'head' }, h('h2', { id: 'log' }, 'Recent log')),
      h('ol', { class: 'panel log', id: 'plugin-log' }, lines.length > 0 ? lines.map(logLine) : h('li', { class: 'calm' }, 'The latest runs logged nothing.'))),
    runs(s, act),
  ]);
}

// Without PicoMQ there is no storage to reclaim, so the jobs come first.
function jobsPage(s, act) {
  return [
    act.jobs.banner(doubt(s)),
    jobs(s, act),
    runs(s, act),
    h('div', { class: 'first' }, lease(s), concerns(s, act)),
    s.leases && named(s),
    s.nodes && nodes(s, act),
    backup({ archive: s.nodes?.backup ?? null, now: databaseNow(s) }),
  ];
}

const PAGES = {
  '': (s, act) => s.overview.standalone ? jobsPage(s, act) : [
    act.jobs.banner(doubt(s)),
    results(s, act),
    jobs(s, act),
    runs(s, act),
    h('div', { class: 'first' }, lease(s), concerns(s, act)),
    backlog(s, act),
    s.leases && named(s),
    s.nodes && nodes(s, act),
  ],
  operations: (s, act) => operations({ tasks: act.tasks, writes: s.overview.writes, frozen: s.overview.leader.frozen, standalone: s.overview.standalone }),
  requests: (s, act) => act.requested.page(s.overview.writes, s.roster.plugins.map(({ name }) => name)),
  plugin: pluginPage,
  run: runPage,
};

export function page(s, act) {
  if (s.link === 'locked') return lockedPanel(act);
  if (!s.overview) {
    return h('p', { class: 'loading' }, s.link === 'lost' ? lost(s) : 'Connecting…');
  }
  return h('div', { key: `${s.page}/${s.plugin}`, class: s.link === 'lost' ? 'page old' : 'page' },
    stale(s),
    PAGES[s.page](s, act),
    h('footer', null, `Aedile ${s.overview.node.version}`,
      h('a', { href: '/metrics' }, 'Metrics'), h('a', { href: '/api/v1/openapi.json' }, 'API'), h('a', { href: '/readyz' }, 'Readiness')));
}
