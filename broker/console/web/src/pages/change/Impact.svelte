<script lang="ts">
  // What a change does to retained events, by final queue.
  import type { Schemas } from '../../api/client'
  import { time, whole } from '../../language.svelte'
  import { link } from '../../route.svelte'
  import { changesText } from '../../text/changes'
  import Unknowns from '../../ui/Unknowns.svelte'

  let { impact }: { impact: Schemas['ChangeImpact'] } = $props()

  const COLUMNS = [
    { name: 'before', tone: '', sign: '' },
    { name: 'after', tone: '', sign: '' },
    { name: 'gained', tone: 'good', sign: '+' },
    { name: 'lost', tone: 'bad', sign: '−' },
    { name: 'edited', tone: 'warn', sign: '' },
  ] as const

  const text = $derived(changesText().impact)
  const failures = $derived([
    ...impact.failing.map((row) => ({ ...row, title: text.failing(row.name) })),
    ...impact.refused.map((row) => ({ ...row, title: text.refused(row.name) })),
  ])
</script>

{#if impact.events === 0}
  <p class="warn">{text.none}</p>
{:else}
  <p class="small muted">
    {text.coverage(impact, impact.since ? time(impact.since) : '')}
    {#if impact.rare}{text.rare(impact.rare)}{/if}
  </p>
  <div class="frame">
    <table class="list">
      <thead>
        <tr>
          <th>{text.queue}</th>
          {#each COLUMNS as { name } (name)}<th class="right">{text[name]}</th>{/each}
        </tr>
      </thead>
      <tbody>
        {#each impact.queues as row (row.queue)}
          <tr>
            <td class="name"><a class="link" href={link(['queues', row.queue])}>{row.queue}</a></td>
            {#each COLUMNS as { name, tone, sign } (name)}
              <td class="right {row[name] ? tone : 'muted'}">
                {row[name] ? sign : ''}{whole(row[name])}
              </td>
            {/each}
          </tr>
        {/each}
        {#each failures as { title, before, after }, at (at)}
          <tr class={{ bad: after > before }}>
            <td class="name">{title}</td>
            <td class="right">{whole(before)}</td>
            <td class="right">{whole(after)}</td>
            <td colspan="3"></td>
          </tr>
        {/each}
        {#if impact.nowhere}
          <tr class="bad">
            <td class="name" colspan="2">{text.nowhere}</td>
            <td class="right">{whole(impact.nowhere)}</td>
            <td colspan="3"></td>
          </tr>
        {/if}
      </tbody>
    </table>
  </div>
{/if}
<Unknowns unknown={impact.unknown} />

<style>
  .frame {
    overflow-x: auto;
    border: 1px solid var(--line);
    border-radius: 8px;
  }

  table.list .name {
    width: 45%;
    min-width: 90px;
    padding-block: 6px;
    white-space: normal;
    overflow-wrap: anywhere;
  }
</style>
