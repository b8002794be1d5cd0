<script lang="ts">
  // What a version writes, on all nodes, as it comes.
  import { call, type Schemas } from '../../api/client'
  import { time } from '../../language.svelte'
  import { live } from '../../live.svelte'
  import { router } from '../../route.svelte'
  import { pluginText } from '../../text/plugins'
  import State from '../../ui/State.svelte'

  let { plugin, version }: { plugin: string; version: string } = $props()

  /** Older lines go: whoever needs them asks the command line. */
  const LINES_MAX = 1_000
  const levels = ['', 'error', 'warn', 'info', 'debug', 'trace'] as const

  type Line = Schemas['PluginLogLine']

  const text = $derived(pluginText())
  const level = $derived(router.now.query.get('level') ?? '')
  let [lines, since, of]: [Line[], string | undefined, string] = [[], undefined, '']

  const shown = live(async (signal) => {
    if (of !== level) [lines, since, of] = [[], undefined, level]
    const query = { since, level: (level || undefined) as 'warn', limit: 200 }
    const path = { plugin, version }
    const found = await call('get', '/v1/plugins/{plugin}/versions/{version}/logs', {
      path,
      query,
      signal,
    })
    since = found.next
    lines = [...lines, ...found.items].slice(-LINES_MAX)
    return { lines, missing: found.missing ?? [] }
  }, 3_000)
</script>

<div class="row bar">
  <select
    aria-label={text.level}
    value={level}
    onchange={(event) => router.set({ level: event.currentTarget.value })}
  >
    {#each levels as one (one)}<option value={one}>{one || text.allLevels}</option>{/each}
  </select>
  {#if shown.data?.missing.length}
    <span class="small warn">{text.missingNodes(shown.data.missing.join(', '))}</span>
  {/if}
</div>

<State of={shown} height={200}>
  {#snippet children(found)}
    {#if found.lines.length === 0}
      <div class="panel none muted">{text.noLines}</div>
    {:else}
      <ol class="panel mono">
        {#each found.lines as line, at (`${line.at}-${at}`)}
          <li>
            <span class="muted number">{time(line.at)}</span>
            <span class={line.level === 'error' ? 'bad' : line.level === 'warn' ? 'warn' : 'muted'}>
              {line.level}
            </span>
            <span class="text">{line.text}</span>
            <span class="muted mid cut">
              {line.topic ? `${line.topic} / ${line.subscription}` : ''}
            </span>
          </li>
        {/each}
      </ol>
    {/if}
  {/snippet}
</State>

<style>
  .bar {
    margin-bottom: 12px;
  }

  select {
    width: auto;
  }

  .none {
    padding: 40px 20px;
    text-align: center;
  }

  ol {
    max-height: 70dvh;
    padding: 8px 0;
    overflow: auto;
  }

  li {
    display: grid;
    grid-template-columns: max-content 44px minmax(0, 1fr) minmax(0, auto);
    gap: 14px;
    padding: 2px 16px;
    line-height: 19px;
  }

  .text {
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
