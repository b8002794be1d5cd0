<script lang="ts">
  import { isPaused, letterSources } from '../diagnosis'
  import { look, type Queue } from '../figures'
  import { diagnosis, findingTrouble } from '../findings'
  import { checkedQueues, queueTrouble } from '../health'
  import { bytes, duration, language, pace, short, signed, whole } from '../language.svelte'
  import { live, SELDOM } from '../live.svelte'
  import { curve, reach, speed } from '../past.svelte'
  import { link, router } from '../route.svelte'
  import { page, RANKED_MAX, ranking, sorted } from '../sorting'
  import Find from '../ui/Find.svelte'
  import Head from '../ui/Head.svelte'
  import Icon from '../ui/Icon.svelte'
  import Pages from '../ui/Pages.svelte'
  import Spark from '../ui/Spark.svelte'
  import State from '../ui/State.svelte'
  import NewQueue from './queue/NewQueue.svelte'

  const text = $derived(language.text.queues)
  const find = $derived(router.now.query.get('find') ?? '')
  let isCut = $state(false)
  let isNew = $state(false)

  const all = live(async (signal) => {
    const found = await checkedQueues(signal, isCut ? ranking(keys) : undefined)
    isCut ||= found.isCut
    return found.items
  })

  const diagnosed = live(diagnosis, SELDOM / 2)

  /** The broker's finding, or what the counters show of a queue that it has not examined. */
  function trouble(queue: Queue) {
    const own = diagnosed.data?.findings.find(
      (one) => one.kind === 'queue' && one.name === queue.name && one.severity !== 'info',
    )
    const found = own
      ? { ...findingTrouble(own), severity: own.severity }
      : queueTrouble(queue, sources.get(queue.name))
    // The row's tag already shows a pause.
    const pause = language.text.findings[queue.push ? 'push_paused' : 'queue_paused']({})
    return found?.title === pause.title ? undefined : found
  }

  const span = $derived(reach(5))
  const sources = $derived(letterSources(all.data ?? []))
  const keys = {
    name: (queue: Queue) => queue.name,
    ready: (queue: Queue) => queue.counters?.ready ?? -1,
    leased: (queue: Queue) => queue.counters?.leased ?? -1,
    delayed: (queue: Queue) => queue.counters?.delayed ?? -1,
    change: (queue: Queue) => speed(`queue:${queue.name} ready`) ?? 0,
    oldest: (queue: Queue) => queue.counters?.oldest_ready_age_seconds ?? -1,
    bytes: (queue: Queue) => queue.counters?.bytes ?? -1,
  }

  function rows(items: Queue[]): Queue[] {
    const wanted = items.filter((queue) => queue.name.toLowerCase().includes(find.toLowerCase()))
    return isCut ? wanted : sorted(wanted, keys, 'name')
  }

  // A string, so that the polling below restarts only when other queues become visible.
  const visible = $derived(
    page(rows(all.data ?? []))
      .map((queue) => `queue:${queue.name}`)
      .sort()
      .join(),
  )
  live(async (signal) => visible && look(visible.split(','), signal, 'ready,in,acked'))
</script>

<div class="row spread wrap head">
  <h1>{language.text.nav.queues}</h1>
  <div class="row tools">
    <Find label={text.find} />
    <button class="button main" onclick={() => (isNew = true)}>
      <Icon name="plus" size={14} />{text.create}
    </button>
  </div>
</div>

<State of={all} height={400}>
  {#snippet children(items)}
    {const found = $derived(rows(items))}
    {#if items.length === 0 && !find}
      <div class="panel none">
        <h2>{text.none}</h2>
        <p class="muted">{text.noneWhy}</p>
        <pre>millrace queue create inbox</pre>
      </div>
    {:else}
      <div class="panel">
        <div class="scroll">
          <table class="list">
            <thead>
              <tr>
                <Head by="name" label={text.name} isDefault />
                <th class="wide"><span class="hidden">{text.lastMinutes}</span></th>
                <Head by="ready" label={text.ready} isNumber />
                <th class="right mid">{text.comes}</th><th class="right mid" title={text.acked}>
                  {text.out}
                </th><Head by="change" label={text.change} isNumber />
                <Head by="leased" label={text.leased} isNumber class="mid" />
                <Head by="delayed" label={text.delayed} isNumber class="wide" />
                <Head by="oldest" label={text.oldest} isNumber class="mid" />
                <Head by="bytes" label={text.bytes} isNumber class="wide" />
              </tr>
            </thead>
            <tbody>
              {#each page(found) as queue (queue.name)}
                {const counters = $derived(queue.counters)}
                {const wrong = $derived(trouble(queue))}
                {const change = $derived(speed(`queue:${queue.name} ready`))}
                <tr>
                  <td class="grow">
                    <span class="row name">
                      <a class="row-link cut" href={link(['queues', queue.name])}>{queue.name}</a>
                      {#if (queue.kind ?? 'standard') !== 'standard'}<span class="tag mid">
                          {queue.kind}
                        </span>{/if}
                      {#if isPaused(queue)}<span class="tag warn">{text.paused}</span>{/if}
                      {#if wrong}<span class="small cut trouble {wrong.severity}">
                          {wrong.title}
                        </span>{/if}
                    </span>
                  </td>
                  <td class="wide spark">
                    <Spark
                      points={curve(`queue:${queue.name} ready`, span, 40)}
                      {span}
                      fromZero={false}
                      height={20}
                    />
                  </td>
                  {#if counters}
                    <td class="right strong">{short(counters.ready)}</td>
                    {#each ['in', 'acked'] as series (series)}
                      {const rate = $derived(speed(`queue:${queue.name} ${series}`))}
                      <td class={['right mid', { muted: !rate }]}>
                        {rate === undefined
                          ? '–'
                          : pace(Math.max(0, rate)) + language.text.perSecond}
                      </td>
                    {/each}<td class="right muted">
                      {change === undefined ? '' : signed(change) + language.text.perSecond}
                    </td>
                    <td class={['right mid', { muted: !counters.leased }]}>
                      {short(counters.leased)}
                    </td>
                    <td class={['right wide', { muted: !counters.delayed }]}>
                      {short(counters.delayed)}
                    </td>
                    <td class="right mid muted">
                      {counters.oldest_ready_age_seconds == null
                        ? '–'
                        : duration(counters.oldest_ready_age_seconds)}
                    </td>
                    <td class="right wide muted">{bytes(counters.bytes)}</td>
                  {:else}
                    <td class="right muted" colspan="8">–</td>
                  {/if}
                </tr>
              {/each}
            </tbody>
          </table>
        </div>
        {#if found.length === 0}<p class="muted nothing">{text.nothing(find)}</p>{/if}
        <Pages total={found.length} />
      </div>
      {#if isCut && found.length >= RANKED_MAX}<p class="muted small cut-note">
          {text.cut(whole(RANKED_MAX))}
        </p>{/if}
    {/if}
  {/snippet}
</State>

{#if isNew}<NewQueue onclose={() => (isNew = false)} />{/if}

<style>
  /* What is wrong gives way to the name. */
  .trouble {
    flex-shrink: 9999;
  }

  .head {
    margin-bottom: 18px;
  }

  .tools {
    flex: 1;
    justify-content: flex-end;
    max-width: 420px;
  }

  @media (max-width: 480px) {
    .tools {
      flex-basis: 100%;
      max-width: none;
    }
  }

  .panel {
    overflow: hidden;
  }

  .name {
    gap: 4px 10px;
  }

  .name .cut {
    flex: 0 1 auto;
  }

  .spark {
    min-width: 110px;
  }

  .strong {
    font-weight: 600;
  }

  .nothing,
  .cut-note {
    padding: 14px 16px;
  }

  .none {
    display: grid;
    justify-items: center;
    gap: 8px;
    padding: 56px 20px;
    text-align: center;
  }

  @media (max-width: 700px) {
    .name {
      flex-wrap: wrap;
      padding: 8px 0;
    }

    .name .cut {
      flex-basis: 100%;
    }
  }
</style>
