/** Producers and workers for the Millrace event broker. Start with {@link millrace.Client}. */
package millrace;
