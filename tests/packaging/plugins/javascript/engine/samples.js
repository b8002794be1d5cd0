// Tools for samples that run both in Node.js and in the engine.

/**
 * Returns a function's result, or the kind of error that it throws.
 * @param {() => unknown} sample
 */
export function attempt(sample) {
  try {
    return sample();
  } catch (error) {
    return { threw: /** @type {Error} */ (error).name };
  }
}

/**
 * Returns every object in which each option is absent or has one of its values.
 * @param {Record<string, unknown[]>} values
 * @returns {Record<string, any>[]}
 */
export function combinations(values) {
  let objects = [{}];
  for (const [name, choices] of Object.entries(values)) {
    objects = objects.flatMap((object) => [
      object,
      ...choices.map((value) => ({ ...object, [name]: value })),
    ]);
  }
  return objects;
}
