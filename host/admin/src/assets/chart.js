// One curve, drawn from what the node remembers.

import { h } from './dom.js';
import { bytes, clock, number } from './text.js';

const WIDTH = 300;
const HEIGHT = 64;

export const COUNTS = { format: number, base: 1000 };
export const BYTES = { format: bytes, base: 1024 };

// The smallest round limit that covers `most` and whose half is a whole number.
export function axisLimit(most, base) {
  for (let unit = 1; ; unit *= base) {
    const step = [2, 4, 6, 10, 20, 40, 60, 100, 200, 400, 600, base].find((size) => size * unit >= most);
    if (step || !Number.isFinite(most)) return (step ?? 2) * unit;
  }
}

// The properties that let the keyboard and a screen reader step through a chart's points.
export function slider(label, points, index, reading, over) {
  const last = points.length - 1;
  const step = (event) => {
    const to = {
      ArrowLeft: index - 1, ArrowRight: index + 1, PageDown: index - 30, PageUp: index + 30, Home: 0, End: last,
    }[event.key];
    if (event.key === 'Escape') over(null);
    if (to === undefined) return;
    event.preventDefault();
    over(points[Math.max(0, Math.min(last, to))]);
  };
  return {
    tabindex: 0,
    role: 'slider',
    'aria-label': label,
    'aria-valuemin': 0,
    'aria-valuemax': last,
    'aria-valuenow': index,
    'aria-valuetext': reading,
    onpointerleave: (event) => { if (event.pointerType !== 'touch') over(null); },
    onfocus: () => over(points[index]),
    onblur: () => over(null),
    onkeydown: step,
  };
}

// A curve that fills its box; `over` is told which point the pointer is at.
export function curve(points, value, label, at, over, { format, base } = COUNTS) {
  if (points.length < 2) {
    return h('p', { class: 'curve empty' }, 'Collecting data…');
  }
  const first = points[0].at;
  const spread = Math.max(1, points.at(-1).at - first);
  const top = axisLimit(Math.max(...points.map(value)), base);
  const x = (point) => ((point.at - first) / spread) * WIDTH;
  const y = (point) => HEIGHT - (value(point) / top) * HEIGHT;
  const line = points.map((point) => `${x(point).toFixed(1)},${y(point).toFixed(1)}`).join(' ');
  const find = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    const time = first + ((event.clientX - box.left) / box.width) * spread;
    let best = 0;
    points.forEach((point, index) => {
      if (Math.abs(point.at - time) < Math.abs(points[best].at - time)) best = index;
    });
    over(points[best]);
  };
  const last = points.length - 1;
  const selected = points.findIndex((point) => point.at === at?.at);
  const index = selected < 0 ? last : selected;
  const reading = `${format(value(points[index]))} at ${clock(points[index].at)}`;
  const position = { '--x': `${(x(points[index]) / WIDTH) * 100}%`, '--y': `${(y(points[index]) / HEIGHT) * 100}%` };
  return h('figure', { class: 'curve', key: 'curve' },
    h('div', { class: 'scale', 'aria-hidden': 'true' }, [top, top / 2, 0].map((tick) => h('span', null, format(tick).replace('.0 ', ' ')))),
    h('div', {
      class: 'plot',
      style: position,
      onpointerdown: find,
      onpointermove: find,
      ...slider(`${label} over time`, points, index, reading, over),
    },
    h('svg', { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: 'none' },
      h('polygon', { points: `0,${HEIGHT} ${line} ${WIDTH},${HEIGHT}`, class: 'area' }),
      [0, HEIGHT / 2, HEIGHT].map((level) =>
        h('line', { x1: 0, x2: WIDTH, y1: level, y2: level, class: 'grid', 'vector-effect': 'non-scaling-stroke' })),
      h('polyline', { points: line, class: 'line', 'vector-effect': 'non-scaling-stroke' })),
    selected >= 0 && [h('span', { class: 'at' }), h('span', { class: 'tip' }, reading)]),
    h('figcaption', null, h('span', null, clock(first)), h('span', null, clock(points.at(-1).at))));
}
