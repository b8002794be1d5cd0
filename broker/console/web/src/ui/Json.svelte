<script lang="ts">
  // JSON with quiet colours. Every part is a text node, so that nothing in an event is run.
  import { indented } from '../api/client'

  // `source` is shown as typed, and need not be valid.
  let { value, source }: { value?: unknown; source?: string } = $props()

  /** Longer texts are shown without colours. */
  const COLOURED_MAX = 60_000

  const text = $derived(source ?? (value === undefined ? '' : indented(value)))
  const parts = $derived(
    text.length > COLOURED_MAX
      ? [{ text, kind: '' }]
      : [
          ...text.matchAll(
            /("(?:[^"\\]|\\.)*")(\s*:)?|[-\d][\d.eE+-]*|true|false|null|[^"\d\-tfn]+|./g,
          ),
        ].map((part) => ({
          text: part[0],
          kind: part[2] ? 'key' : part[1] ? 'string' : /^[-\dtfn]/.test(part[0]) ? 'value' : '',
        })),
  )
</script>

<pre tabindex="-1">{#each parts as part, at (at)}{#if part.kind}<span class={part.kind}
        >{part.text}</span
      >{:else}{part.text}{/if}{/each}</pre>

<style>
  pre {
    line-height: 19px;
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }

  .key {
    color: var(--muted);
  }

  .string {
    color: var(--accent);
  }

  .value {
    color: var(--warn);
  }
</style>
