<script lang="ts">
  // One link: its problems, traffic, lag and settings.
  import { call } from '../api/client'
  import { Deed } from '../deed.svelte'
  import { look } from '../figures'
  import { brief, wayOf } from '../filter'
  import { duration, exact, language, pace, short, time } from '../language.svelte'
  import { live, SELDOM } from '../live.svelte'
  import { minuteRate } from '../past.svelte'
  import { label, pinsOf, stages } from '../pipeline'
  import { link } from '../route.svelte'
  import { linkText } from '../text/links'
  import Facts from '../ui/Facts.svelte'
  import Figure from '../ui/Figure.svelte'
  import History from '../ui/History.svelte'
  import Refusal from '../ui/Refusal.svelte'
  import State from '../ui/State.svelte'
  import Title from '../ui/Title.svelte'
  import Edit from './link/Edit.svelte'
  import { ends, isOutbound, localEnd, SYSTEMS, type Link } from './link/links'
  import Status from './link/Status.svelte'
  import Pins from './lookup/Pins.svelte'
  import Parked from './topic/Parked.svelte'

  type Cause = NonNullable<NonNullable<Link['counters']>['error']>

  let { name }: { name: string } = $props()

  /** Each total, with its tone once it is above zero. */
  const TOTALS = [
    ['transferred', ''],
    ['dead_lettered', 'warn'],
    ['lost', 'bad'],
  ] as const

  const text = $derived(linkText())
  const topics = $derived(language.text.topics)
  const object = $derived(`link:${name}`)
  const path = $derived({ link: name })
  const deed = new Deed()
  const shown = live((signal) => call('get', '/v1/links/{link}', { path, signal }))
  live((signal) => look([object], signal))
  const rate = $derived(minuteRate(`${object} transferred`))
  const lines = $derived(
    (
      [
        { series: 'transferred', color: 'var(--accent)' },
        { series: 'echoes', color: 'var(--second)' },
        { series: 'dead_lettered', color: 'var(--warn)', isFailure: true },
        { series: 'lost', color: 'var(--bad)', isFailure: true },
      ] as const
    ).map((line) => ({ ...line, name: text[line.series], object, isSpeed: true })),
  )

  /** The name of the subscription and of the buffer queue that an outbound link owns. */
  const owned = $derived(`link.${name}`)
  const topic = $derived(shown.data && isOutbound(shown.data) ? localEnd(shown.data).name : '')
  /** The link's subscription, while it has parked events. */
  const subscription = live(async (signal) => {
    if (!topic) return undefined
    const path = { topic, subscription: owned }
    const route = '/v1/topics/{topic}/subscriptions/{subscription}'
    const { items } = await call('get', `${route}/parked`, { path, query: { limit: 1 }, signal })
    return items.length > 0 ? call('get', route, { path, signal }) : undefined
  }, SELDOM)

  let dialog = $state<'edit' | 'parked'>()
  const onclose = () => (dialog = undefined)

  function toggle(one: Link) {
    const body = { paused: !one.paused }
    void deed.run(() => call('put', '/v1/links/{link}', { path, before: one, body }))
  }

  function facts(one: Link): [string, string | undefined][] {
    const { remote, max_per_second: limit, deduplication_seconds: seconds } = one
    const [[from, to], system] = [ends(one), remote.kind ?? 'millrace']
    return [
      [text.from, from],
      [text.to, to],
      [text.system, SYSTEMS[system]],
      [text.urls[system], remote.urls.join(', ')],
      [text.region, remote.region ?? ''],
      [topics.takes, brief(wayOf(one))],
      [topics.onFailure, stages(one)[0] && topics.failures[one.on_failure ?? 'stop']],
      [text.onDemand, one.on_demand ? text.onDemandHelp : ''],
      [text.deduplication, seconds && !isOutbound(one) ? duration(seconds) : ''],
      [text.limit, limit ? exact(limit) + language.text.perSecond : ''],
    ]
  }
</script>

{#snippet cause({ code, detail, since }: Cause, title: string, severity: string)}
  <div class="trouble {severity}">
    <p><strong>{title}</strong> {detail}</p>
    <p class="small"><code>{code}</code> {since ? text.since(time(since)) : ''}</p>
  </div>
{/snippet}

{#snippet resource(kind: string, name: string, href: string)}
  <div class="row small"><span class="tag">{kind}</span><a class="link cut" {href}>{name}</a></div>
{/snippet}

<State of={shown} height={500}>
  {#snippet children(one)}
    {const { counters } = $derived(one)}
    {const local = $derived(localEnd(one))}
    <Title section="links" {name} project={{ section: 'links', resource: one }}>
      {#snippet tags()}
        <span class="tag">{text.directions[one.direction]}</span><Status of={one} />
      {/snippet}
      {#if subscription.data}
        <button class="button" onclick={() => (dialog = 'parked')}>{topics.showParked}</button>
      {/if}
      <button class="button" disabled={shown.isStale} onclick={() => toggle(one)}>
        {one.paused ? text.resume : text.pause}
      </button>
      <button class="button main" disabled={shown.isStale} onclick={() => (dialog = 'edit')}>
        {language.text.actions.edit}
      </button>
    </Title>
    <div class="stack">
      {#if deed.problem}<Refusal problem={deed.problem} />{/if}
      {#if counters?.error}{@render cause(counters.error, text.states.failing, 'bad')}{/if}
      {#each counters?.incidents ?? [] as incident, at (at)}
        {@render cause(incident, text.incident, 'warn')}
      {/each}
      <div class="panel">
        <Figure
          name={text.rate}
          value={rate === undefined ? undefined : pace(rate)}
          unit={language.text.perSecond}
          detail={topics.lastMinute}
        />
        <Figure
          name={text.lag}
          value={counters?.lag == null ? undefined : short(counters.lag)}
          detail={counters?.lag_seconds ? duration(counters.lag_seconds) : ''}
        />
        {#each TOTALS as [total, tone] (total)}
          <Figure
            name={text[total]}
            value={counters ? short(counters[total]) : undefined}
            tone={counters?.[total] ? tone : ''}
          />
        {/each}
      </div>
      <History title={topics.passing} write={pace} height={120} {lines} />
      <div class="charts">
        {#each ['lag', 'lag_seconds'] as const as series (series)}
          <History
            title={text[series]}
            height={100}
            lines={[{ name: text[series], object, series, color: 'var(--accent)' }]}
            isFollowing
          />
        {/each}
      </div>
      <div class="panel routing">
        <section>
          <h2>{language.text.queues.settings}</h2>
          <Facts facts={facts(one)} />
        </section>
        <section>
          <h2>{text.resources}</h2>
          {@render resource(text.local[local.kind], local.name, local.href)}
          {#each stages(one) as stage, at (at)}
            {@render resource(text.plugin, label([stage]), link(['plugins', stage.name]))}
            <Pins pins={pinsOf([stage])} />
          {/each}
          {#if topic}{@render resource(text.buffer, owned, link(['queues', owned]))}{/if}
          {#if one.dead_letter}
            {@render resource(text.deadLetter, one.dead_letter, link(['queues', one.dead_letter]))}
          {/if}
        </section>
      </div>
    </div>
    {#if dialog === 'edit'}
      <Edit link={one} {onclose} />
    {:else if dialog === 'parked' && subscription.data}
      <Parked {topic} subscription={subscription.data} {onclose} />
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

  .charts {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(min(320px, 100%), 1fr));
    gap: 16px;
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
