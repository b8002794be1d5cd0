<script lang="ts">
  // A few events with the old and the new result. The selected one is shown whole.
  import { indented, type Schemas } from '../../api/client'
  import Viewer from '../../editor/Viewer.svelte'
  import { duration, time } from '../../language.svelte'
  import { routingText } from '../../text/routing'
  import Excerpt from '../../ui/Excerpt.svelte'

  type Event = Schemas['CloudEvent']
  type Result = Schemas['PreviewResult']

  let { items, isAdmission }: { items: Schemas['PreviewedEvent'][]; isAdmission: boolean } =
    $props()

  const text = $derived(routingText().examples)
  let wanted = $state<number>()
  const chosen = $derived(
    items.find((one) => one.sequence === wanted) ?? items.find((one) => one.changed) ?? items[0]!,
  )

  /** The data comes first: most rules are about it. */
  const print = ({ data, specversion: _, ...attributes }: Event) =>
    indented({ data, ...attributes })

  /** The outputs of a result as one text; `undefined` if there are none. */
  function printOutputs({ outputs, omitted }: Result, event: Event): string | undefined {
    const bodies = outputs.map((output) => print(output.event ?? event))
    if (!omitted && new Set(bodies).size <= 1) return bodies[0]
    const named = bodies.map((body, at) => `# → ${outputs[at]!.to}\n${body}`)
    return [...named, ...(omitted ? [`# ${text.omitted(omitted)}`] : [])].join('\n')
  }

  function brief({ outcome, outputs }: Result): string {
    if (isAdmission && outcome === 'failed') return text.refused
    if (outcome !== 'delivered') return text.outcomes[outcome]
    if (isAdmission) return text.accepted
    const names = outputs.map(({ to, delay_ms: delay }) =>
      delay ? `${to} +${delay < 1_000 ? `${delay} ms` : duration(delay / 1_000)}` : to,
    )
    const counts = Map.groupBy(names, (name) => name)
    return [...counts]
      .map(([name, { length }]) => name + (length > 1 ? ` ×${length}` : ''))
      .join(', ')
  }

  const input = $derived(print(chosen.event))
  const before = $derived(printOutputs(chosen.from, chosen.event) ?? input)
  const after = $derived(printOutputs(chosen.to, chosen.event))
  const hasOutput = $derived(after !== undefined && (after !== input || before !== input))
</script>

<ul>
  {#each items as item (item.sequence)}
    {const [from, to] = $derived([brief(item.from), brief(item.to)])}
    <li>
      <button type="button" aria-pressed={item === chosen} onclick={() => (wanted = item.sequence)}>
        <span class="small muted number">{item.sequence}</span>
        <Excerpt event={item.event} />
        <span class="small result">
          {#if from !== to}
            <span class="hidden">{text.old}</span><del>{from}</del>
            <span aria-hidden="true">→</span>
            <span class="hidden">{text.new}</span>
            <strong class={item.to.outcome === 'failed' ? 'bad' : 'warn'}>{to}</strong>
          {:else}
            <span class={item.to.outcome === 'failed' ? 'bad' : 'muted'}>{to}</span>
            {#if item.changed}<span class="tag accent">{text.edited}</span>{/if}
          {/if}
        </span>
      </button>
    </li>
  {/each}
</ul>

{#each [{ name: text.old, ...chosen.from }, { name: text.new, ...chosen.to }] as result (result.name)}
  {#if result.outcome === 'failed'}
    <p class="small bad">{result.name} <code>{result.code}</code> {result.detail}</p>
  {/if}
{/each}
{#if hasOutput}
  <Viewer
    original={before}
    text={after!}
    label={before === after ? text.sameOutput(chosen.sequence) : text.output(chosen.sequence)}
  />
{/if}
{#if !hasOutput || before !== input}
  <Viewer text={input} label={text.event(chosen.sequence, time(chosen.accepted_at))} />
{/if}

<style>
  button {
    display: grid;
    grid-template-columns: auto minmax(0, 1fr) fit-content(55%);
    gap: 2px 12px;
    align-items: baseline;
    width: 100%;
    padding: 7px 8px;
    text-align: left;
    border-top: 1px solid var(--line);
  }

  button:hover {
    background: var(--hover);
  }

  button[aria-pressed='true'] {
    background: var(--hover);
    box-shadow: inset 3px 0 0 var(--accent);
  }

  .result {
    position: relative;
    text-align: right;
  }

  .result,
  p {
    overflow-wrap: anywhere;
  }

  del {
    color: var(--muted);
  }

  strong {
    font-weight: 600;
  }

  @media (max-width: 700px) {
    button {
      grid-template-columns: auto minmax(0, 1fr);
    }

    .result {
      grid-column: 2;
      text-align: left;
    }
  }
</style>
