<script lang="ts">
  import { call } from '../api/client'
  import { Deed } from '../deed.svelte'
  import { diagnose, isPaused, letterSources, type Finding } from '../diagnosis'
  import { look, noteQueues, SHOWN_MAX, subscriptions, type Queue } from '../figures'
  import { bytes, duration, language, pace, short, signed } from '../language.svelte'
  import { live, OFTEN, SELDOM } from '../live.svelte'
  import { speed } from '../past.svelte'
  import { router } from '../route.svelte'
  import { historyText } from '../text/history'
  import Figure from '../ui/Figure.svelte'
  import History from '../ui/History.svelte'
  import Icon from '../ui/Icon.svelte'
  import Refusal from '../ui/Refusal.svelte'
  import State from '../ui/State.svelte'
  import Tabs from '../ui/Tabs.svelte'
  import Title from '../ui/Title.svelte'
  import OwnPolicy from './access/OwnPolicy.svelte'
  import Exits from './history/Exits.svelte'
  import Actions from './queue/Actions.svelte'
  import Attempts from './queue/Attempts.svelte'
  import Diagnosis from './queue/Diagnosis.svelte'
  import { feedOf } from './queue/feed'
  import FeedLink from './queue/FeedLink.svelte'
  import Messages from './queue/Messages.svelte'
  import Redrives from './queue/Redrives.svelte'
  import Settings from './queue/Settings.svelte'
  import Ways from './queue/Ways.svelte'

  let { name }: { name: string; more: string } = $props()

  const text = $derived(language.text.queues)
  const path = $derived({ queue: name })
  const shown = live(async (signal) => {
    const queue = await call('get', '/v1/queues/{queue}', { path, signal })
    noteQueues([queue])
    return queue
  })
  // What it says of others helps, and must not be missing.
  const others = live(async (signal) => {
    const { items } = await call('get', '/v1/queues', { query: { limit: SHOWN_MAX }, signal })
    return letterSources(items)
  }, 3 * SELDOM)
  const feeds = live(subscriptions, SELDOM)
  const findings = live(async (signal) => {
    return (await call('get', '/v1/queues/{queue}/diagnosis', { path, signal })).findings
  }, 2 * OFTEN)

  const tab = $derived(router.now.query.get('tab') ?? 'messages')
  const object = $derived(`queue:${name}`)
  live((signal) => look([object], signal))
  // Only the broker knows the sources that come after the first page of queues.
  const letters = $derived(findings.data?.find((one) => one.code === 'dead_letters'))
  const sources = $derived(others.data?.get(name) ?? letters?.evidence.names ?? [])
  const change = $derived(speed(`queue:${name} ready`))

  const deed = new Deed()

  function toggle(queue: Queue) {
    const paused = !isPaused(queue)
    const body = queue.push ? { push: { paused } } : { paused }
    void deed.run(() => call('put', '/v1/queues/{queue}', { path, before: queue, body }))
  }

  function leaseLimit({ max_leased: most, max_leased_per_key: perKey }: Queue): string {
    if (most) return text.leasedOf(short(most))
    return perKey ? text.leasedPerKey(short(perKey)) : text.leasedWhat
  }

  /** The broker's findings. It can miss a failing endpoint while requests are being retried. */
  function withPush(queue: Queue, found: Finding[]): Finding[] {
    const own = diagnose(queue, sources)
    if (own.code !== 'push_fails' || found.some((one) => one.code === own.code)) return found
    return [own, ...found.filter((one) => one.severity !== 'good')]
  }
</script>

<State of={shown} height={500}>
  {#snippet children(queue)}
    {const counters = $derived(queue.counters)}
    {const feed = $derived(feedOf(queue))}
    <Title section="queues" {name} project={{ section: 'queues', resource: queue }}>
      {#snippet tags()}
        {#if (queue.kind ?? 'standard') !== 'standard'}<span class="tag">{queue.kind}</span>{/if}
        {#if sources.length}<span class="tag">{text.isLetters}</span>{/if}
        {#if queue.push?.url}<span class="tag">push</span><code class="muted url">
            {queue.push.url}
          </code>{/if}
        {#if feed}<FeedLink {feed} end="topic" />{/if}
        {#if isPaused(queue)}<span class="tag warn">{text.paused}</span>{/if}
      {/snippet}
      <button class="button" disabled={shown.isStale} onclick={() => toggle(queue)}>
        <Icon name={isPaused(queue) ? 'play' : 'pause'} size={14} />{isPaused(queue)
          ? text.resume
          : text.pause}
      </button>
      <Actions {queue} isLetters={sources.length > 0} />
    </Title>

    {#if deed.problem}<div class="refusal"><Refusal problem={deed.problem} /></div>{/if}
    {#if sources.length}<Redrives {queue} />{/if}
    <State of={findings} height={46}>
      {#snippet children(found)}<Diagnosis {queue} findings={withPush(queue, found)} />{/snippet}
    </State>

    <Tabs
      tabs={[
        ['messages', text.messages],
        ['history', historyText().exits.tab],
        ['ways', text.ways],
        ['settings', text.settings],
        ['access', language.text.nav.access],
      ]}
    />
    {#if tab === 'settings'}
      <Settings {queue} />
    {:else if tab === 'access'}
      <OwnPolicy kind="queue" {name} isThere={queue.has_policy === true} />
    {:else if tab === 'history'}
      <Exits queue={name} />
    {:else if tab === 'ways'}
      <Ways {queue} {sources} subscriptions={feeds} />
    {:else}
      {#if queue.push}<Attempts queue={name} isRelay={feed?.kind === 'relay'} />{/if}
      <div class={['parts', { letters: sources.length > 0 }]}>
        <div>
          {#if counters}
            <div class="panel figures">
              <Figure
                name={text.ready}
                value={short(counters.ready)}
                detail={change === undefined ? '' : `${signed(change)}${language.text.perSecond}`}
              />
              <Figure
                name={text.leased}
                value={short(counters.leased)}
                detail={leaseLimit(queue)}
              />
              <Figure
                name={text.delayed}
                value={short(counters.delayed)}
                detail={text.delayedWhat}
              />
              <Figure
                name={text.oldest}
                value={counters.oldest_ready_age_seconds == null
                  ? undefined
                  : duration(counters.oldest_ready_age_seconds)}
                detail={text.oldestWhat}
              />
              <Figure
                name={text.bytes}
                value={bytes(counters.bytes)}
                detail={queue.max_entries ? text.ofMost(short(queue.max_entries)) : ''}
              />
            </div>
            <div class="charts">
              <History
                title={text.inside}
                height={88}
                lines={[
                  { name: text.ready, object, series: 'ready', color: 'var(--accent)' },
                  { name: text.leased, object, series: 'leased', color: 'var(--second)' },
                ]}
              />
              <History
                title={text.passing}
                height={88}
                isFollowing
                write={pace}
                lines={[
                  { name: text.comes, object, series: 'in', isSpeed: true, color: 'var(--accent)' },
                  {
                    name: text.acked,
                    object,
                    series: 'acked',
                    isSpeed: true,
                    color: 'var(--second)',
                  },
                ]}
              />
            </div>
          {/if}
        </div>
        <div class="messages"><Messages {queue} isLetters={sources.length > 0} /></div>
      </div>
    {/if}
  {/snippet}
</State>

<style>
  .url {
    overflow-wrap: anywhere;
  }

  .refusal {
    margin-bottom: 12px;
  }

  .parts {
    display: flex;
    flex-direction: column;
  }

  /* People open a dead-letter queue to read its messages. */
  .letters .messages {
    order: -1;
    margin-bottom: 16px;
  }

  .figures {
    display: grid;
    grid-template-columns: repeat(5, minmax(0, 1fr));
    overflow: hidden;
    margin-bottom: 12px;
  }

  .figures > :global(*) {
    box-shadow: -1px -1px 0 var(--line);
  }

  .panel.figures > :global(.figure) {
    grid-template-rows: auto auto 18px;
    gap: 0;
    padding-block: 8px;
  }

  .charts {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(340px, 100%), 1fr));
    gap: 12px;
    margin-bottom: 16px;
  }

  @media (max-width: 800px) {
    .figures {
      grid-template-columns: repeat(2, minmax(0, 1fr));
    }

    .figures > :global(:last-child:nth-child(odd)) {
      grid-column: span 2;
    }
  }
</style>
