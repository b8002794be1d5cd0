<script lang="ts">
  import { call } from '../api/client'
  import { isExample } from '../example'
  import { look, queues, topics } from '../figures'
  import { diagnosis, leaderless } from '../findings'
  import { duration, language, pace, short } from '../language.svelte'
  import { live, ONCE, SELDOM } from '../live.svelte'
  import { speed } from '../past.svelte'
  import { link } from '../route.svelte'
  import { DEFAULT_ACCOUNT, session } from '../session.svelte'
  import Example from '../ui/Example.svelte'
  import Figure from '../ui/Figure.svelte'
  import History from '../ui/History.svelte'
  import Outage from '../ui/Outage.svelte'
  import State from '../ui/State.svelte'
  import Welcome from '../ui/Welcome.svelte'
  import Attention from './overview/Attention.svelte'
  import Changes from './overview/Changes.svelte'
  import Leading from './overview/Leading.svelte'
  import Nodes from './overview/Nodes.svelte'

  const text = $derived(language.text.overview)
  const LEADING_MAX = 6
  const diagnosed = live(diagnosis)
  const allQueues = live((signal) => queues(signal, { sort: 'ready', limit: LEADING_MAX }))
  const allTopics = live((signal) => topics(signal, { sort: 'rate', limit: LEADING_MAX }))
  const examples = live(
    (signal) => call('get', '/v1/topics', { query: { prefix: 'example', limit: 50 }, signal }),
    SELDOM,
  )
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
  const isDown = $derived(leaderless(cluster.data).length > 0)
  const summary = $derived(diagnosed.data?.summary)
  const isEmpty = $derived(allQueues.data?.items.length === 0 && allTopics.data?.items.length === 0)
  const hasExample = $derived(examples.data?.items.some((topic) => isExample(topic.name)))

  const known = (value: number | undefined) =>
    value === undefined ? undefined : pace(Math.max(0, value))
</script>

{#if isEmpty && !isDown}
  <Welcome />
{:else}
  <div class="row spread head">
    <h1>{text.title}</h1>
    {#if hasExample}<Example />{/if}
  </div>

  {#if cluster.data}<Outage cluster={cluster.data} />{/if}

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
      value={summary?.oldest_seconds ? duration(summary.oldest_seconds) : undefined}
      detail={summary?.oldest_seconds ? (summary.oldest_queue ?? '') : ''}
      href={summary?.oldest_queue ? link(['queues', summary.oldest_queue]) : undefined}
    />
    <Figure
      name={text.parked}
      value={summary && short(summary.parked)}
      detail={summary?.parked ? text.inSubscriptions(summary.parked_subscriptions) : ''}
    />
    <Figure
      name={text.letters}
      value={summary && short(summary.dead_letters)}
      detail={summary?.dead_letters ? text.inQueues(summary.dead_letter_queues) : ''}
    />
  </div>

  <div class="columns">
    <div class="stack">
      <Changes />
      <Attention {diagnosed} {isDown} node={cluster.data?.node} />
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
      {#if !isDown}<State of={allQueues} height={240}>
          {#snippet children(found)}<Leading kind="queues" items={found.items} />{/snippet}
        </State>
        <State of={allTopics} height={200}>
          {#snippet children(found)}<Leading kind="topics" items={found.items} />{/snippet}
        </State>
      {/if}{#if cluster.problem?.status !== 403}<State of={cluster} height={80}>
          {#snippet children(found)}<Nodes cluster={found} />{/snippet}
        </State>{/if}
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
