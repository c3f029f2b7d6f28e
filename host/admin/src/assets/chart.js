// One curve, drawn from what the node remembers.

import { h } from './dom.js';
import { clock } from './text.js';

const WIDTH = 300;
const HEIGHT = 64;

// A curve that fills its box; `over` is told which point the pointer is at.
export function curve(points, value, label, at, over) {
  if (points.length < 2) {
    return h('p', { class: 'curve empty' }, 'Collecting data…');
  }
  const first = points[0].at;
  const spread = Math.max(1, points.at(-1).at - first);
  const top = Math.max(1, ...points.map(value));
  const x = (point) => ((point.at - first) / spread) * WIDTH;
  const y = (point) => HEIGHT - 2 - (value(point) / top) * (HEIGHT - 8);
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
  return h('figure', { class: 'curve' },
    h('svg', {
      viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
      preserveAspectRatio: 'none',
      role: 'img',
      'aria-label': `${label}: from ${value(points[0])} to ${value(points.at(-1))}, maximum ${top}`,
      onpointermove: find,
      onpointerleave: () => over(null),
    },
    h('polygon', { points: `0,${HEIGHT} ${line} ${WIDTH},${HEIGHT}`, class: 'area' }),
    h('polyline', { points: line, class: 'line', 'vector-effect': 'non-scaling-stroke' }),
    at && h('line', {
      x1: x(at), x2: x(at), y1: 0, y2: HEIGHT, class: 'at', 'vector-effect': 'non-scaling-stroke',
    })),
    h('figcaption', null, h('span', null, clock(first)), h('span', null, clock(points.at(-1).at))));
}
