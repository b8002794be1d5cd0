<script lang="ts">
  // The busiest topics, or the fullest queues.
  import { remember, type Queue, type Topic } from '../../figures'
  import { language, pace, short, signed } from '../../language.svelte'
  import { curve, reach, speed } from '../../past.svelte'
  import { link } from '../../route.svelte'
  import Spark from '../../ui/Spark.svelte'

  type Props = { kind: 'queues'; items: Queue[] } | { kind: 'topics'; items: Topic[] }

  let { kind, items }: Props = $props()

  const SHOWN = 6
  const span = $derived(reach(5))

  const text = $derived(language.text.overview)

  interface Row {
    name: string
    /** How fast events come to a topic is known a little later than its name. */
    value: number | undefined
    change: number | undefined
  }

  const rows = $derived.by((): Row[] => {
    const all =
      kind === 'queues'
        ? (items as Queue[]).map(({ name, counters }) => ({
            name,
            value: counters?.ready ?? 0,
            change: speed(`queue:${name} ready`),
          }))
        : (items as Topic[]).map(({ name }) => ({
            name,
            value: speed(`topic:${name} arrived`),
            change: undefined,
          }))
    const used = kind === 'queues' ? all.filter((row) => row.value) : all
    return used
      .sort((a, b) => (b.value ?? 0) - (a.value ?? 0) || a.name.localeCompare(b.name))
      .slice(0, SHOWN)
  })

  $effect(() => {
    const objects = rows.map((row) => `${kind.slice(0, -1)}:${row.name}`)
    // Without the past, the lines begin now.
    remember(objects, kind === 'queues' ? 'ready' : 'arrived').catch(() => undefined)
  })
</script>

<section class="panel" aria-labelledby="leading-{kind}">
  <div class="row spread head">
    <h2 id="leading-{kind}">{kind === 'queues' ? text.fullest : text.busiest}</h2>
    <a class="link small" href={link([kind])}>{language.text.actions.all}</a>
  </div>
  {#if rows.length === 0}
    <p class="muted small none">{kind === 'queues' ? text.noQueues : text.noTopics}</p>
  {:else}
    <table class="list">
      <tbody>
        {#each rows as row (row.name)}
          <tr>
            <td class="grow cut">
              <a class="row-link" href={link([kind, row.name])}>{row.name}</a>
            </td>
            <td class="spark">
              <Spark
                points={curve(
                  kind === 'queues' ? `queue:${row.name} ready` : `topic:${row.name} arrived`,
                  span,
                  40,
                  kind === 'topics',
                )}
                {span}
                fromZero={kind === 'topics'}
                height={20}
              />
            </td>
            {#if kind === 'queues'}
              <td class="right">{short(row.value ?? 0)}</td>
              <td class="right muted change">
                {row.change === undefined ? '' : signed(row.change) + language.text.perSecond}
              </td>
            {:else}
              <td class="right">
                {#if row.value === undefined}–{:else}
                  {pace(row.value)}<span class="muted">{language.text.perSecond}</span>
                {/if}
              </td>
            {/if}
          </tr>
        {/each}
      </tbody>
    </table>
  {/if}
</section>

<style>
  section {
    overflow: hidden;
  }

  .head {
    padding: 14px 18px 10px;
  }

  .none {
    padding: 0 18px 16px;
  }

  table.list td:first-child {
    padding-left: 18px;
  }

  table.list td:last-child {
    padding-right: 18px;
  }

  .spark {
    min-width: 84px;
  }

  .change {
    min-width: 76px;
    padding-left: 0 !important;
  }
</style>
