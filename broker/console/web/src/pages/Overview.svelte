<script lang="ts">
  import { call } from '../api/client'
  import { letterSources } from '../diagnosis'
  import { isExample } from '../example'
  import { firing } from '../firing.svelte'
  import { look, topics, type Queue } from '../figures'
  import { checkedQueues, checkedSubscriptions } from '../health'
  import { duration, language, pace, short } from '../language.svelte'
  import { live, ONCE, SELDOM } from '../live.svelte'
  import { speed } from '../past.svelte'
  import { link } from '../route.svelte'
  import { DEFAULT_ACCOUNT, session } from '../session.svelte'
  import Example from '../ui/Example.svelte'
  import Figure from '../ui/Figure.svelte'
  import History from '../ui/History.svelte'
  import State from '../ui/State.svelte'
  import Welcome from '../ui/Welcome.svelte'
  import Attention from './overview/Attention.svelte'
  import Leading from './overview/Leading.svelte'
  import Nodes from './overview/Nodes.svelte'

  const text = $derived(language.text.overview)
  const allQueues = live(checkedQueues)
  const allTopics = live(topics)
  const allSubscriptions = live(checkedSubscriptions, SELDOM)
  const all = live((signal) => look(['queues', 'topics'], signal))
  const cluster = live((signal) => call('get', '/v1/cluster', { signal }), 5_000)

  // For an operator in the default account, the broker's sums include all other accounts.
  const isOperator = $derived(!!cluster.data && ['', DEFAULT_ACCOUNT].includes(session.account))
  const isShared = live(async (signal) => {
    if (!isOperator) return false
    const { items } = await call('get', '/v1/accounts', { query: { limit: 2 }, signal })
    return items.some((one) => one.name !== DEFAULT_ACCOUNT)
  }, ONCE)
  const scope = $derived(isShared.data ? text.allAccounts : '')
  // Without a leader the lists may hang, and the outage must be shown at once.
  const isLeaderless = $derived(!!cluster.data?.groups.some((group) => group.leader == null))
  const isLoaded = $derived(
    firing.isLoaded && [allQueues, allSubscriptions].every((one) => one.data ?? one.problem),
  )

  const counted = $derived(allQueues.data?.items.filter((queue) => queue.counters) ?? [])
  const sources = $derived(letterSources(allQueues.data?.items ?? []))
  const isEmpty = $derived(allQueues.data?.items.length === 0 && allTopics.data?.items.length === 0)
  const hasExample = $derived(allTopics.data?.items.some((topic) => isExample(topic.name)))

  const age = (queue: Queue) => queue.counters?.oldest_ready_age_seconds ?? 0
  // Dead letters wait for a person, and would hide what waits for a consumer.
  const others = $derived(counted.filter((queue) => !sources.has(queue.name) && age(queue) > 0))
  const oldest = $derived(
    others.reduce<Queue | undefined>(
      (most, one) => (most && age(most) >= age(one) ? most : one),
      undefined,
    ),
  )
  const letters = $derived(
    counted.filter((queue) => sources.has(queue.name) && queue.counters!.ready > 0),
  )
  const dead = $derived(letters.reduce((all, queue) => all + queue.counters!.ready, 0))
  const parking = $derived(allSubscriptions.data?.items.filter((one) => one.counters?.parked) ?? [])
  const parked = $derived(parking.reduce((all, one) => all + one.counters!.parked, 0))
  const known = (value: number | undefined) =>
    value === undefined ? undefined : pace(Math.max(0, value))
</script>

{#if isEmpty}
  <Welcome />
{:else}
  <div class="row spread head">
    <h1>{text.title}</h1>
    {#if hasExample}<Example />{/if}
  </div>

  <div class="panel figures">
    <Figure
      name={text.published}
      note={scope}
      value={known(speed('topics published'))}
      unit={language.text.perSecond}
      series="topics published"
      isSpeed
    />
    <Figure
      name={text.consumed}
      note={scope}
      value={known(speed('queues acked'))}
      unit={language.text.perSecond}
      series="queues acked"
      isSpeed
    />
    <Figure
      name={text.waiting}
      note={scope}
      value={all.data?.queues ? short(all.data.queues.ready ?? 0) : undefined}
      series="queues ready"
      href={link(['queues'])}
    />
    <Figure
      name={text.oldest}
      value={oldest && duration(age(oldest))}
      detail={oldest?.name}
      href={oldest && link(['queues', oldest.name])}
    />
    <Figure
      name={text.parked}
      value={allSubscriptions.data && short(parked)}
      detail={parking.length ? text.inSubscriptions(parking.length) : ''}
    />
    <Figure
      name={text.letters}
      value={allQueues.data && short(dead)}
      detail={letters.length ? text.inQueues(letters.length) : ''}
    />
  </div>

  <div class="columns">
    <div class="stack">
      <Attention
        queues={allQueues.data?.items ?? []}
        {sources}
        subscriptions={allSubscriptions.data?.items ?? []}
        cluster={cluster.data}
        alarms={firing.items}
        isLoaded={isLoaded || isLeaderless}
        isKnown={!allQueues.problem && !!(cluster.data ?? cluster.problem)}
      />
      <History
        title={scope ? `${text.flow} · ${scope}` : text.flow}
        height={180}
        write={pace}
        lines={[
          {
            name: text.published,
            object: 'topics',
            series: 'published',
            isSpeed: true,
            color: 'var(--accent)',
          },
          {
            name: text.consumed,
            object: 'queues',
            series: 'acked',
            isSpeed: true,
            color: 'var(--second)',
          },
        ]}
      />
    </div>
    <div class="stack beside">
      <State of={allQueues} height={240}>
        {#snippet children(found)}<Leading kind="queues" items={found.items} />{/snippet}
      </State>
      <State of={allTopics} height={200}>
        {#snippet children(found)}<Leading kind="topics" items={found.items} />{/snippet}
      </State>
      <State of={cluster} height={80}>
        {#snippet children(found)}<Nodes cluster={found} />{/snippet}
      </State>
    </div>
  </div>
{/if}

<style>
  .head {
    min-height: 32px;
    margin-bottom: 18px;
  }

  .figures {
    display: grid;
    grid-template-columns: repeat(6, minmax(0, 1fr));
    overflow: hidden;
  }

  .figures > :global(*) {
    box-shadow: -1px -1px 0 var(--line);
  }

  .columns {
    display: grid;
    grid-template-columns: minmax(0, 3fr) minmax(0, 2fr);
    gap: var(--gap);
    margin-top: var(--gap);
    align-items: start;
  }

  .stack {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: var(--gap);
    min-width: 0;
  }

  @media (max-width: 1200px) {
    .figures {
      grid-template-columns: repeat(3, minmax(0, 1fr));
    }
  }

  @media (max-width: 1200px) {
    .columns {
      grid-template-columns: minmax(0, 1fr);
    }

    .beside {
      grid-template-columns: repeat(auto-fit, minmax(min(330px, 100%), 1fr));
      align-items: start;
    }
  }

  @media (max-width: 560px) {
    .figures {
      grid-template-columns: repeat(2, minmax(0, 1fr));
    }
  }
</style>
