<script lang="ts">
  import type { Schemas } from '../../api/client'
  import { language, time } from '../../language.svelte'
  import { router } from '../../route.svelte'
  import { incidents } from '../../text/incidents'
  import Excerpt from '../../ui/Excerpt.svelte'

  type Peeked = Schemas['PeekedMessage']

  interface Props {
    items: Peeked[]
    /** The message that is open beside the table. */
    message?: Peeked
    /** The sequences of the selected dead letters. */
    selected: number[]
    onselect: (sequences: number[]) => void
  }

  let { items, message, selected, onselect }: Props = $props()

  const text = $derived(language.text.queues)
  const letters = $derived(items.filter((one) => one.dead_letter).map((one) => one.sequence))
  const hasLetters = $derived(letters.length > 0)
  const isAll = $derived(selected.length === letters.length)

  const why = ({ dead_letter: letter }: Peeked) =>
    letter ? letter.detail || text.deaths[letter.reason] : ''
  const toggle = (sequence: number) =>
    onselect(
      selected.includes(sequence)
        ? selected.filter((one) => one !== sequence)
        : [...selected, sequence],
    )
</script>

<table class="list">
  <thead>
    <tr>
      {#if hasLetters}<th>
          <input
            type="checkbox"
            aria-label={incidents().letters.selectAll}
            checked={isAll}
            indeterminate={!isAll && selected.length > 0}
            onchange={() => onselect(isAll ? [] : letters)}
          />
        </th>{/if}
      <th class="right">{text.sequence}</th>
      <th class="mid">{text.came}</th>
      {#if !message}<th class="mid">ID</th>{/if}
      <th>{text.type}</th>
      {#if !message}<th class="wide">{text.data}</th>{/if}
      {#if hasLetters}{#if !message}<th class="mid">{text.letterWhy}</th>{/if}{:else}
        <th class="right mid">{text.receives}</th>
      {/if}
      <th>{text.state}</th>
    </tr>
  </thead>
  <tbody>
    {#each items as one (one.sequence)}
      <tr class={{ chosen: one === message }}>
        {#if hasLetters}<td>
            {#if one.dead_letter}<label>
                <input
                  type="checkbox"
                  aria-label={incidents().letters.select(one.sequence)}
                  checked={selected.includes(one.sequence)}
                  onchange={() => toggle(one.sequence)}
                />
              </label>{/if}
          </td>{/if}
        <td class="right muted">{one.sequence}</td>
        <td class="mid number muted">{time(one.enqueued_at)}</td>
        {#if !message}<td class="mid cut mono id" title={one.event.id}>{one.event.id}</td>{/if}
        <td class={message ? 'grow cut' : 'cut type'}>
          <button class="row-link" onclick={() => router.set({ message: String(one.sequence) })}>
            {one.event.type}
          </button>
        </td>
        {#if !message}<td class="grow wide"><Excerpt event={one.event} /></td>{/if}
        {#if hasLetters}
          {#if !message}<td class="mid cut why">{why(one)}</td>{/if}
        {:else}
          <td class={['right mid', { muted: one.receive_count === 0 }]}>
            {one.receive_count}
          </td>
        {/if}
        <td>
          <span class={['tag', { accent: one.state === 'leased' }]}>
            {text[one.state as 'ready']}
          </span>
        </td>
      </tr>
    {/each}
  </tbody>
</table>

<style>
  .id {
    max-width: 11vw;
  }

  .type {
    max-width: 15vw;
  }

  .why {
    max-width: 15vw;
  }

  /* Where the data are left out, the type has their room. */
  @media (max-width: 1100px) {
    .type {
      width: 100%;
      max-width: 0;
    }
  }

  .chosen {
    background: var(--tint);
  }

  /* Above the link that covers the row. */
  label {
    position: relative;
    z-index: 1;
    display: block;
    margin: -8px;
    padding: 8px;
  }
</style>
