<script lang="ts">
  // One subscription: its problem, traffic, routing and deployments.
  import { call } from '../api/client'
  import { destinations, look } from '../figures'
  import { brief, wayOf } from '../filter'
  import { subscriptionTrouble, withObstacles } from '../health'
  import { language, pace, short } from '../language.svelte'
  import { live } from '../live.svelte'
  import { minuteRate } from '../past.svelte'
  import { inForce, ofSubscription, toInForce } from '../pipeline'
  import { link, open } from '../route.svelte'
  import Facts from '../ui/Facts.svelte'
  import Figure from '../ui/Figure.svelte'
  import History from '../ui/History.svelte'
  import State from '../ui/State.svelte'
  import Title from '../ui/Title.svelte'
  import Deployments from './plugin/Deployments.svelte'
  import EditSubscription from './topic/EditSubscription.svelte'
  import Parked from './topic/Parked.svelte'
  import Progress from './topic/Progress.svelte'

  let { name: topic, more: name }: { name: string; more: string } = $props()

  const text = $derived(language.text.topics)
  const object = $derived(`subscription:${topic}/${name}`)
  const shown = live(async (signal) => {
    const options = { path: { topic, subscription: name }, signal }
    const found = await call('get', '/v1/topics/{topic}/subscriptions/{subscription}', options)
    return (await withObstacles([{ ...found, topic }], signal))[0]!
  })
  const looks = live((signal) => look([object], signal))
  const lag = $derived(looks.data?.[object]?.lag)
  const parked = $derived(looks.data?.[object]?.parked_events)
  const lines = $derived(
    [
      { name: text.delivered, series: 'delivered', color: 'var(--accent)' },
      { name: text.filtered, series: 'filtered', color: 'var(--second)' },
      { name: text.parked, series: 'parked', color: 'var(--warn)', isFailure: true },
      { name: text.refused, series: 'rejected', color: 'var(--bad)', isFailure: true },
    ].map((line) => ({ ...line, object, isSpeed: true })),
  )
  let dialog = $state<'edit' | 'parked' | 'progress'>()
  const onclose = () => (dialog = undefined)
</script>

<State of={shown} height={500}>
  {#snippet children(subscription)}
    {@const trouble = subscriptionTrouble({ ...subscription, counters: { parked: parked ?? 0 } })}
    {@const filter = wayOf(subscription)}
    {@const isFollower = subscription.run === 'from_events'}
    <Title section="topics" parent={topic} {name}>
      {#if parked}<button class="button" onclick={() => (dialog = 'parked')}>
          {text.showParked}
        </button>{/if}
      {#if isFollower}<button class="button" onclick={() => (dialog = 'progress')}>
          {text.showProgress}
        </button>{/if}
      <button class="button main" disabled={shown.isStale} onclick={() => (dialog = 'edit')}>
        {language.text.actions.edit}
      </button>
    </Title>
    <div class="stack">
      {#if trouble}<p class="trouble {trouble.severity}">
          <strong>{trouble.title}</strong>
          {trouble.why}
        </p>{/if}
      <div class="panel figures">
        {#each ['delivered', 'filtered', 'dropped'] as const as series (series)}
          {@const rate = minuteRate(`${object} ${series}`)}
          <Figure
            name={text[series]}
            value={rate === undefined ? undefined : pace(rate)}
            unit={language.text.perSecond}
            detail={text.lastMinute}
          />
        {/each}
        <Figure
          name={text.parked}
          value={parked === undefined ? undefined : short(parked)}
          tone={parked ? 'warn' : ''}
        />
        {#if isFollower}<Figure
            name={text.lag}
            value={lag === undefined ? undefined : short(lag)}
          />{/if}
      </div>
      <History title={text.passing} write={pace} height={120} {lines} />
      <div class="panel routing">
        <section>
          <h2>{language.text.queues.settings}</h2>
          <Facts
            facts={[
              [text.takes, [text.ways[filter.way], brief(filter)].filter(Boolean).join(': ')],
              [text.runs, isFollower ? text.inBackground : text.runsWhen.at_publish],
              [
                text.onFailure,
                inForce(subscription)[0] && text.failures[subscription.on_failure ?? 'park'],
              ],
            ]}
          />
        </section>
        <section>
          <h2>{text.bringsTo}</h2>
          {#each destinations(toInForce(subscription)) as to, at (at)}
            <div class="row small">
              <span class="tag">{to.queue ? text.queue : text.topic}</span>
              <a
                class="link cut"
                href={link(to.queue ? ['queues', to.queue] : ['topics', to.topic!])}
              >
                {to.queue ?? to.topic}
              </a>
              {#if to.as}<span class="muted cut">{text.as}: {to.as}</span>{/if}
            </div>
          {/each}
        </section>
      </div>
      <Deployments
        targets={[ofSubscription(subscription)]}
        isStale={shown.isStale}
        heading={language.text.nav.plugins}
      />
    </div>
    {#if dialog === 'edit'}
      <EditSubscription {topic} {subscription} {onclose} ondelete={() => open(['topics', topic])} />
    {:else if dialog === 'parked'}
      <Parked {topic} {subscription} {onclose} />
    {:else if dialog === 'progress'}
      <Progress {topic} {subscription} {onclose} />
    {/if}
  {/snippet}
</State>

<style>
  .stack,
  section {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    align-content: start;
    gap: 16px;
  }

  section {
    gap: 8px;
    padding: 14px 18px;
  }

  .trouble {
    padding: 12px 18px;
    border-radius: 10px;
    background: var(--warn-tint);
    overflow-wrap: anywhere;
  }

  .trouble.bad {
    background: var(--bad-tint);
  }

  strong {
    margin-right: 6px;
    font-weight: 600;
  }

  .panel {
    display: flex;
    flex-wrap: wrap;
    overflow: hidden;
  }

  .panel > :global(*) {
    flex: 1 1 150px;
    box-shadow: -1px -1px 0 var(--line);
  }

  .routing > section {
    flex-basis: 300px;
    min-width: 0;
  }
</style>
