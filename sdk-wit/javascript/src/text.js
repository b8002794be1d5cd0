// UTF-8 for the engine of plugins, which has no TextDecoder and no TextEncoder. A loop over bytes
// would take it ten times as long as these calls.

/** How many bytes are looked at together: each is an argument of a call. */
const PART = 8192;

function isAscii(bytes) {
  for (let at = 0; at < bytes.length; at += PART) {
    if (Math.max.apply(null, bytes.subarray(at, at + PART)) > 127) return false;
  }
  return true;
}

export class Decoder {
  decode(input = new Uint8Array()) {
    const bytes = input instanceof Uint8Array ? input : new Uint8Array(input);
    const text = atob(bytes.toBase64());
    // `escape` makes `%C3%A9` of the two bytes of an é, and `decodeURIComponent` the letter of that.
    return isAscii(bytes) ? text : decodeURIComponent(escape(text));
  }
}

export class Encoder {
  encode(text = '') {
    return Uint8Array.fromBase64(btoa(unescape(encodeURIComponent(text.toWellFormed()))));
  }
}
