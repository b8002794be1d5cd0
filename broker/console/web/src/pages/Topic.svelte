<script lang="ts">
  import { call, type RawJson } from '../api/client'
  import { arrived, look, noteTopics, SHOWN_MAX } from '../figures'
  import { withObstacles } from '../health'
  import { duration, language, pace, short, whole } from '../language.svelte'
  import { live, OFTEN, SELDOM } from '../live.svelte'
  import { speed } from '../past.svelte'
  import { open, router } from '../route.svelte'
  import { TOPIC } from '../settings'
  import { fields } from '../text/fields'
  import Confirm from '../ui/Confirm.svelte'
  import Figure from '../ui/Figure.svelte'
  import Form from '../ui/Form.svelte'
  import History from '../ui/History.svelte'
  import Icon from '../ui/Icon.svelte'
  import State from '../ui/State.svelte'
  import Tabs from '../ui/Tabs.svelte'
  import Title from '../ui/Title.svelte'
  import OwnPolicy from './access/OwnPolicy.svelte'
  import Admission from './routing/Admission.svelte'
  import Events from './topic/Events.svelte'
  import Feeders from './topic/Feeders.svelte'
  import Publish from './topic/Publish.svelte'
  import Subscriptions from './topic/Subscriptions.svelte'
  import Webhook from './topic/Webhook.svelte'
  import Marks from './topology/Marks.svelte'

  let { name }: { name: string; more: string } = $props()

  const text = $derived(language.text.topics)
  const path = $derived({ topic: name })
  const shown = live(async (signal) => {
    const topic = await call('get', '/v1/topics/{topic}', { path, query: { usage: true }, signal })
    noteTopics([topic])
    return topic
  })
  const subscriptions = live(async (signal) => {
    const query = { usage: true, limit: SHOWN_MAX }
    const { items } = await call('get', '/v1/topics/{topic}/subscriptions', { path, query, signal })
    return withObstacles(
      items.map((one) => ({ ...one, topic: name })),
      signal,
    )
  }, 2 * OFTEN)
  // A request of its own, so that the page does not require `queue:list`.
  const queues = live(
    (signal) => call('get', '/v1/queues', { query: { limit: SHOWN_MAX }, signal }),
    3 * SELDOM,
  )

  const tab = $derived(router.now.query.get('tab') ?? 'subscriptions')
  const parked = $derived(
    subscriptions.data?.reduce((sum, one) => sum + (one.counters?.parked ?? 0), 0),
  )
  const object = $derived(`topic:${name}`)
  live((signal) => look([object], signal))
  const rate = $derived(speed(`topic:${name} arrived`))
  const cut = $derived(shown.data?.counters?.cut_retention)
  let asked = $state<'' | 'publish' | 'delete'>('')

  const save = (body: RawJson, before: { version: number }) =>
    call('put', '/v1/topics/{topic}', { path, before, body })

  async function remove() {
    await call('delete', '/v1/topics/{topic}', { path, query: { cascade: true } })
    open(['topics'])
    return language.text.queues.deleted(name)
  }
</script>

<State of={shown} height={500}>
  {#snippet children(topic)}
    <Title section="topics" {name} project={{ section: 'topics', resource: topic }}>
      {#snippet tags()}<Marks {topic} hasNames />{/snippet}
      <button class="button main" onclick={() => (asked = 'publish')}>
        <Icon name="send" size={14} />{text.publish}
      </button>
    </Title>
    <Tabs
      tabs={[
        ['subscriptions', text.subscriptions],
        ['events', text.events],
        ['admission', text.admission],
        ['webhook', text.webhook],
        ['settings', language.text.queues.settings],
        ['access', language.text.nav.access],
      ]}
    />
    {#if tab === 'events'}
      <!-- A topic that is created again starts with other events. -->
      {#key topic.created_at}<Events {topic} />{/key}
    {:else if tab === 'admission'}
      <Admission {topic} isStale={shown.isStale} />
    {:else if tab === 'webhook'}
      <Webhook {topic} isStale={shown.isStale} />
    {:else if tab === 'access'}
      <OwnPolicy kind="topic" {name} isThere={topic.has_policy === true} />
    {:else if tab === 'settings'}
      <Form thing={topic} groups={TOPIC} words={fields().topic} {save} />
      <div class="row spread wrap end">
        <p class="small muted">{text.deleteWhy}</p>
        <button class="button danger" onclick={() => (asked = 'delete')}>{text.delete}</button>
      </div>
    {:else}
      <Feeders topic={name} queues={queues.data?.items ?? []} />
      <div class="panel figures">
        <Figure
          name={text.rate}
          value={rate === undefined ? undefined : pace(rate)}
          unit={language.text.perSecond}
          detail={text.rateWhat}
        />
        <Figure
          name={text.published}
          value={topic.counters && short(arrived(topic))}
          detail={text.sinceCreated}
        />
        <Figure
          name={text.kept}
          value={topic.counters && short(topic.counters.kept)}
          detail={cut
            ? text.cutShort(duration(cut.seconds), duration(topic.retention_seconds ?? 0))
            : text.keptWhat}
          tone={cut ? 'warn' : ''}
        />
        <Figure
          name={text.subscriptions}
          value={subscriptions.data && whole(subscriptions.data.length)}
        />
        <Figure
          name={text.parked}
          value={parked === undefined ? undefined : short(parked)}
          detail={parked ? text.parkedWhat : ''}
          tone={parked ? 'warn' : ''}
        />
      </div>
      <div class="chart">
        <History
          title={text.passing}
          write={pace}
          height={120}
          lines={[
            { name: text.rate, object, series: 'arrived', isSpeed: true, color: 'var(--accent)' },
            {
              name: text.unmatched,
              object,
              series: 'unmatched',
              isSpeed: true,
              color: 'var(--second)',
            },
            {
              name: text.refused,
              object,
              series: 'refused',
              isSpeed: true,
              isFailure: true,
              color: 'var(--bad)',
            },
          ]}
        />
      </div>
      <State of={subscriptions} height={200}>
        {#snippet children(items)}<Subscriptions topic={name} {items} />{/snippet}
      </State>
    {/if}
  {/snippet}
</State>

{#if asked === 'publish'}
  <Publish topic={name} onclose={() => (asked = '')} />
{:else if asked === 'delete'}
  <Confirm
    title={text.delete}
    why={text.deleteWhy}
    {name}
    submit={text.delete}
    run={remove}
    onclose={() => (asked = '')}
  />
{/if}

<style>
  .figures {
    display: grid;
    grid-template-columns: repeat(5, minmax(0, 1fr));
    overflow: hidden;
    margin-bottom: var(--gap);
  }

  .figures > :global(*) {
    box-shadow: -1px -1px 0 var(--line);
  }

  .chart {
    margin-bottom: var(--gap);
  }

  .end {
    padding: 18px;
  }

  @media (max-width: 800px) {
    .figures {
      grid-template-columns: repeat(2, minmax(0, 1fr));
    }

    .figures > :global(:first-child) {
      grid-column: span 2;
    }
  }
</style>
