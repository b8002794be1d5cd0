<script lang="ts" module>
  import { indented, RawJson, stringify, type Schemas } from '../api/client'

  export const newDraft = () => ({
    type: 'order.placed',
    data: '{\n  "region": "eu",\n  "total": 250\n}',
    routingkey: '',
    tags: '',
    partitionkey: '',
    priority: '',
    /** The data of an event that is sent again, and the text that stands for it in the form. */
    original: undefined as { shown: string; members: object } | undefined,
  })

  /** What is typed to send an event again. It gets an id of its own. */
  export function draftOf(event: Schemas['CloudEvent']): ReturnType<typeof newDraft> {
    const { datacontenttype, data_base64 } = event
    const data = event.data as RawJson | undefined
    const content = data?.string
    const isText = content !== undefined && !isJson(content)
    const shown = isText ? content : data ? indented(data) : (data_base64 ?? '')
    const more = event as unknown as Record<string, unknown>
    const attribute = (name: string) => String(more[name] ?? '')
    return {
      type: event.type,
      data: shown,
      routingkey: attribute('routingkey'),
      tags: attribute('tags'),
      partitionkey: attribute('partitionkey'),
      priority: attribute('priority'),
      original: { shown, members: { datacontenttype, data, data_base64 } },
    }
  }

  /** Whether the text is JSON. */
  export function isJson(text: string): boolean {
    try {
      JSON.parse(text)
      return true
    } catch {
      return false
    }
  }

  /** The event as the API takes it. The data goes out as it was typed, or as it was received. */
  export function event(draft: ReturnType<typeof newDraft>): string {
    const { type, data, original, ...more } = draft
    const given = Object.entries(more).filter(([, value]) => value !== '')
    const priority = draft.priority ? { priority: Number(draft.priority) } : {}
    const id = `console-${Date.now().toString(36)}-${Math.random().toString(36).slice(2, 8)}`
    const head = {
      specversion: '1.0',
      id,
      source: '/console',
      type,
      ...Object.fromEntries(given),
      ...priority,
    }
    if (data === original?.shown) return stringify({ ...head, ...original.members })
    if (!isJson(data)) return stringify({ ...head, datacontenttype: 'text/plain', data })
    return stringify({ ...head, datacontenttype: 'application/json', data: new RawJson(data) })
  }

  export const EVENT = { 'content-type': 'application/cloudevents+json' }
</script>

<script lang="ts">
  // An event by hand: its type, its data, and the attributes that decide where it goes.
  import { composeText } from '../text/compose'
  import Field from './Field.svelte'

  let { draft = $bindable() }: { draft: ReturnType<typeof newDraft> } = $props()

  const text = $derived(composeText())
  const attributes = ['routingkey', 'tags', 'partitionkey', 'priority'] as const
</script>

<Field label={text.type}>
  <input bind:value={draft.type} required autocomplete="off" spellcheck="false" />
</Field>
<Field
  label={text.data}
  help={isJson(draft.data) || draft.data === draft.original?.shown ? '' : text.asText}
>
  <textarea bind:value={draft.data} rows="7" spellcheck="false"></textarea>
</Field>
<details>
  <summary class="small">{text.attributes}</summary>
  <div class="grid">
    {#each attributes as name (name)}
      <Field label={name} help={text.about[name]}>
        <input
          bind:value={draft[name]}
          autocomplete="off"
          spellcheck="false"
          inputmode={name === 'priority' ? 'numeric' : undefined}
        />
      </Field>
    {/each}
  </div>
</details>

<style>
  summary {
    cursor: pointer;
    color: var(--muted);
  }

  .grid {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(180px, 1fr));
    gap: 14px;
    margin-top: 12px;
  }
</style>
