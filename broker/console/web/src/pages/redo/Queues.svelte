<script lang="ts">
  // The messages of a redo by queue. It has a column for each count that the rows have.
  import type { Schemas } from '../../api/client'
  import { whole } from '../../language.svelte'
  import { redoText } from '../../text/redo'

  let { rows }: { rows: Partial<Schemas['RedoneQueue']>[] } = $props()

  const COUNTS = ['sent', 'retracted', 'consumed', 'unreplaced'] as const

  const text = $derived(redoText().columns)
  const columns = $derived(COUNTS.filter((name) => rows[0]?.[name] !== undefined))
</script>

{#if rows.length > 0}
  <table class="list">
    <thead>
      <tr>
        <th>{text.queue}</th>
        {#each columns as name (name)}<th class="right">{text[name]}</th>{/each}
      </tr>
    </thead>
    <tbody>
      {#each rows as row, at (at)}
        <tr>
          <td class="grow">{row.queue ?? '–'}</td>
          {#each columns as name (name)}<td class="right">{whole(row[name]!)}</td>{/each}
        </tr>
      {/each}
    </tbody>
  </table>
{/if}

<style>
  /* Names that differ only at their end must not be cut. */
  table.list td.grow {
    white-space: normal;
    overflow-wrap: anywhere;
  }

  /* The name gets a line of its own. */
  @media (max-width: 700px) {
    tr {
      display: flex;
      flex-wrap: wrap;
      padding: 6px 0;
    }

    table.list tr > :nth-child(n) {
      flex: 1 1 0;
      height: auto;
      padding: 0;
    }

    table.list tr > :is(th, td):first-child {
      flex-basis: 100%;
      max-width: none;
    }
  }
</style>
