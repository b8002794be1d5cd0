// A plugin that evaluates an expression in each event, so that one component serves all tests.
import { LOCALE_SAMPLES } from './locale.js';
import { TEXT_SAMPLES } from './text.js';

const SAMPLES = { ...TEXT_SAMPLES, ...LOCALE_SAMPLES };

/** While the build loads a module, the text functions run without native code. */
const RESULTS_OF_BUILD = Object.values(TEXT_SAMPLES).map((sample) => sample());

function fail() {
  throw new RangeError('this failure is intended');
}

export default class Engine {
  static description = { name: 'engine', version: '1.0.0', summary: 'Runs the tests of the SDK.' };

  wishes = { attributes: ['subject'], body: true };

  /** @param {unknown} config */
  constructor(config) {
    this.config = config;
  }

  /**
   * Evaluates the event's subject, and outputs the result.
   * @param {import('../../../../../sdk-wit/javascript/src/index.js').Event} event
   * @param {import('../../../../../sdk-wit/javascript/src/index.js').State} state
   */
  handle(event, state) {
    const attributes = {};
    const { config } = this;
    const scope = { event, state, attributes, config, SAMPLES, RESULTS_OF_BUILD, fail };
    const evaluate = new Function(...Object.keys(scope), `return ${event.attributes.subject};`);
    return [{ data: evaluate(...Object.values(scope)), attributes }];
  }
}
