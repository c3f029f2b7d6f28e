// Runs in a module before any other code, so that the engine hides none of a plugin's mistakes.

import { watchCallbacks } from './background/callbacks.js';
import { watchChains } from './background/chains.js';
import { watchPromises } from './background/promises.js';
import { Background, superviseTicks } from './background/work.js';
import { refuseLocales } from './locale.js';

// Each tick has a fresh instance, which inherits what top-level code has left.
const background = new Background();

Reflect.set(globalThis, 'aedileAsync', watchPromises(background));
watchChains(() => background);
watchCallbacks(() => background);
superviseTicks((body) => body(background));
refuseLocales(() => true);
