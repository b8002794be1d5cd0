import { toDocument } from './document.js';
import { Reject } from './index.js';
import { decoder, read as readJson } from './json.js';

const readText = (bytes) => decoder.decode(bytes);

/** What is read of the data. An error says that the data is not what was expected. */
function valid(read, body) {
  if (!body) throw new Reject('no_data', 'the event carries no data', '/data');
  try {
    return read(body);
  } catch (error) {
    throw new Reject('invalid_data', error.message, '/data');
  }
}

/** One event, reduced to what the plugin wishes for. */
export class Event {
  #wishes;
  #handed;

  constructor(wishes, handed) {
    this.#wishes = wishes;
    this.#handed = handed;
  }

  get attributes() {
    const { attributes } = this.#handed;
    return Object.fromEntries(
      this.#wishes.attributes.map((name, at) => [name, attributes[at] ?? undefined]),
    );
  }

  get acceptedAt() {
    return new Date(Number(this.#handed.acceptedAtMs));
  }

  get body() {
    if (this.#wishes.body) return this.#handed.body ?? undefined;
    throw new Error('the plugin does not wish for data: wishes = { body: true }');
  }

  text() {
    return valid(readText, this.body);
  }

  json() {
    return valid(readJson, this.body);
  }

  document() {
    const { body } = this;
    const data = body && toDocument(body);
    if (data) return data;

    // The parser says what is wrong.
    this.json();
    throw new Reject('invalid_data', 'the data is not JSON', '/data');
  }

  object() {
    const data = this.json();
    if (typeof data === 'object' && data !== null && !Array.isArray(data)) return data;
    throw new Reject('invalid_data', 'the data is not a JSON object', '/data');
  }
}
