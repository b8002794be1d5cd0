<script lang="ts">
  // One subscription: its problem, rollout, routing, traffic, timers and versions.
  import { look } from '../../figures'
  import { subscriptionTrouble, type Checked } from '../../health'
  import { language, pace, short } from '../../language.svelte'
  import { live, ONCE } from '../../live.svelte'
  import { minuteRate } from '../../past.svelte'
  import { inForce, label, ofSubscription, stages } from '../../pipeline'
  import { rightTo } from '../../rights.svelte'
  import { open } from '../../route.svelte'
  import { routingText } from '../../text/routing'
  import { traitsOf } from '../../traits'
  import Facts from '../../ui/Facts.svelte'
  import Figure from '../../ui/Figure.svelte'
  import History from '../../ui/History.svelte'
  import Title from '../../ui/Title.svelte'
  import Routed from '../routing/Routed.svelte'
  import { changeOf, projectKey, putOf } from '../routing/version'
  import EditSubscription from './EditSubscription.svelte'
  import Parked from './Parked.svelte'
  import Progress from './Progress.svelte'
  import Timers from './Timers.svelte'

  let { subscription, isStale }: { subscription: Checked; isStale: boolean } = $props()

  const text = $derived(language.text.topics)
  const target = $derived(ofSubscription(subscription))
  const topic = $derived(target.topic)
  const name = $derived(subscription.name)
  const isFollower = $derived(subscription.run === 'from_events')
  const right = rightTo(() => putOf(target))

  // Only a subscription that runs in the background can have a state.
  const plugins = $derived(isFollower ? label([...target.stages, ...stages(target.canary)]) : '')
  const traits = live((signal) => traitsOf(plugins.split(' | ').filter(Boolean), signal), ONCE)

  const object = $derived(`subscription:${topic}/${name}`)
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
  const hasTimers = $derived(traits.data?.hasTimers || !!looks.data?.[object]?.timers)
  const trouble = $derived(
    subscriptionTrouble({ ...subscription, counters: { parked: parked ?? 0 } }),
  )

  /** The name and detail of a rate. An event that waits for a timer has no output yet. */
  function wordsOf(series: 'delivered' | 'filtered' | 'dropped'): [string, string] {
    if (series !== 'dropped' || !traits.data?.hasTimers) return [text[series], text.lastMinute]
    const { held, heldOrSkipped } = routingText().timers
    return [held, target.stages.length > 1 ? heldOrSkipped : text.lastMinute]
  }

  let dialog = $state<'settings' | 'parked' | 'progress'>()
  const onclose = () => (dialog = undefined)
</script>

<Title
  section="topics"
  parent={topic}
  {name}
  project={{ ...projectKey(target), resource: subscription }}
>
  {#if parked}<button class="button" onclick={() => (dialog = 'parked')}>
      {text.showParked}
    </button>{/if}
  {#if isFollower}<button class="button" onclick={() => (dialog = 'progress')}>
      {text.showProgress}
    </button>{/if}
  <button class="button" disabled={isStale || !!right.denial} onclick={() => (dialog = 'settings')}>
    {language.text.queues.settings}
  </button>
  <a class="button main" href={changeOf(target)}>{language.text.actions.edit}</a>
</Title>
{#if trouble}<p class="trouble {trouble.severity}">
    <strong>{trouble.title}</strong>
    {trouble.why}
  </p>{/if}
<Routed {target} {isStale} {right} traits={traits.data}>
  {#snippet settings()}
    <Facts
      facts={[
        [text.runs, isFollower ? text.inBackground : text.runsWhen.at_publish],
        [
          text.onFailure,
          inForce(subscription)[0] && text.failures[subscription.on_failure ?? 'park'],
        ],
      ]}
    />
  {/snippet}
  <div class="panel figures">
    {#each ['delivered', 'filtered', 'dropped'] as const as series (series)}
      {const rate = $derived(minuteRate(`${object} ${series}`))}
      {const [name, detail] = $derived(wordsOf(series))}
      <Figure
        {name}
        value={rate === undefined ? undefined : pace(rate)}
        unit={language.text.perSecond}
        {detail}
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
  {#if hasTimers}<Timers {topic} {name} isLocked={!!right.denial} />{/if}
</Routed>
{#if dialog === 'settings'}
  <EditSubscription {topic} {subscription} {onclose} ondelete={() => open(['topics', topic])} />
{:else if dialog === 'parked'}
  <Parked {topic} {subscription} {onclose} />
{:else if dialog === 'progress'}
  <Progress {topic} {subscription} {onclose} />
{/if}

<style>
  .trouble {
    margin-bottom: 16px;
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

  .figures {
    display: flex;
    flex-wrap: wrap;
    overflow: hidden;
  }

  .figures > :global(*) {
    flex: 1 1 150px;
    box-shadow: -1px -1px 0 var(--line);
  }
</style>
