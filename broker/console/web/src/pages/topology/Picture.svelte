<script lang="ts">
  import { untrack } from 'svelte'

  import { queueTrouble, subscriptionTrouble, topicTrouble } from '../../health'
  import { language, pace, short } from '../../language.svelte'
  import { minuteRate } from '../../past.svelte'
  import { inForce, rule } from '../../pipeline'
  import { link } from '../../route.svelte'
  import Icon from '../../ui/Icon.svelte'
  import { brief, wayOf } from '../../filter'
  import { topologyText } from '../../text/topology'
  import { linkTrouble } from '../link/links'
  import { feedOf } from '../queue/feed'
  import VersionTag from '../routing/VersionTag.svelte'
  import { draw, type Part, type Things, type Way } from './graph'
  import Marks from './Marks.svelte'
  import { feedRate, linkRate, rateOf, type Rate } from './rates'
  import { share } from './sample.svelte'
  import Shift from './Shift.svelte'

  let { things, sources }: { things: Things; sources: Map<string, string[]> } = $props()

  const ICONS = { topic: 'topics', queue: 'queues', link: 'links', remote: 'cluster' } as const

  const text = $derived(topologyText())
  // Parts are placed anew when there are others, not when their figures change.
  const outline = $derived(
    JSON.stringify([
      things.topics.map((one) => one.name),
      things.subscriptions.map((one) => [one.topic, one.name, one.version]),
      things.links.map((one) => [one.name, one.version]),
      things.queues.map((one) => [one.name, one.dead_letter?.queue, feedOf(one)]),
      things.impact?.paths,
    ]),
  )
  let picture = $state.raw(
    draw({ topics: [], subscriptions: [], queues: [], links: [], schedules: new Map() }, 0),
  )
  let room = $state(1_000)
  let near = $state('')

  $effect(() => {
    void outline
    const width = room
    picture = untrack(() => draw(things, width))
  })

  const feeds = $derived(
    new Map(things.subscriptions.map((one) => [`subscription ${one.topic}/${one.name}`, one])),
  )
  const queues = $derived(new Map(things.queues.map((queue) => [queue.name, queue])))
  const links = $derived(new Map(things.links.map((one) => [`link ${one.name}`, one])))
  const scale = $derived(Math.min(1, Math.max(0.72, room / Math.max(1, picture.width))))

  /** Events a second that come to a topic, from publishers and from other topics. */
  function arriving(topic: string): number {
    const ways = picture.ways.filter((way) => way.to === `topic ${topic}`)
    return ways.reduce(
      (sum, way) => sum + ((way.of && rateOf(way.of)?.perSecond) ?? 0),
      minuteRate(`topic:${topic} published`) ?? 0,
    )
  }

  function href({ kind, name, subscription }: Part): string | undefined {
    if (kind === 'remote') return undefined
    if (kind === 'subscription') return link(['topics', subscription!.topic!, name])
    return link([`${kind}s`, name])
  }

  function troubleOf({ id, kind, name }: Part) {
    if (kind === 'topic') return topicTrouble(name)
    if (links.has(id)) return linkTrouble(links.get(id)!)
    const [queue, feed] = [queues.get(name), feeds.get(id)]
    if (kind === 'queue') return queue && queueTrouble(queue, sources.get(name))
    return feed && subscriptionTrouble(feed)
  }

  function perSecondOn({ link, feed, of }: Way): number | undefined {
    if (link) return linkRate(link)
    return feed ? feedRate(feed) : of && rateOf(of)?.perSecond
  }

  /** Totals lag by a few seconds, so a sampled event shows new traffic first. */
  const wasSampled = ({ of }: Way) => of && share(of) && minuteRate(`topic:${of.topic} published`)

  const written = ({ perSecond, isEstimate }: Rate) =>
    perSecond < 0.05 ? '<0.1' : (isEstimate ? '≈' : '') + pace(perSecond)

  /** Whether a way belongs to the part under the pointer. */
  const isNear = (way: Way) => near === '' || way.from === near || way.to === near

  function toneOf({ shift }: Way) {
    if (shift?.gained) return shift.lost ? 'warn' : 'good'
    return shift && 'bad'
  }

  const width = (rate: number | undefined) =>
    rate ? Math.min(5, 1.5 + Math.log10(1 + rate)) : 1.25
  /** Seconds for one step of the dashes: busy ways run faster. */
  const pulse = (rate: number) => `${Math.max(0.5, 2.4 - Math.log10(1 + rate) * 0.7).toFixed(1)}s`
</script>

{#snippet marks({ kind, name }: Part)}
  {#if kind === 'topic'}<Marks topic={things.topics.find((one) => one.name === name)} />{/if}
{/snippet}

<div class="frame" bind:clientWidth={room}>
  <div
    class="picture"
    style:width="{picture.width * scale}px"
    style:height="{picture.height * scale}px"
  >
    <div
      class="scaled"
      style:transform="scale({scale})"
      style:width="{picture.width}px"
      style:height="{picture.height}px"
    >
      <svg width={picture.width} height={picture.height} aria-hidden="true">
        {#each picture.ways as way, at (at)}
          {const rate = $derived(perSecondOn(way))}
          <g class={[toneOf(way), { shifted: way.shift, far: !isNear(way) }]}>
            <path
              class={['way', { letters: way.kind === 'letters' }]}
              d={way.path}
              style:stroke-width={width(rate)}
            />
            {#if rate || wasSampled(way)}
              <path
                class="flow"
                d={way.path}
                style:stroke-width={width(rate)}
                style:animation-duration={pulse(rate ?? 0)}
              />
            {/if}
          </g>
        {/each}
      </svg>
      {#each picture.parts as part (part.id)}
        {const queue = $derived(part.kind === 'queue' ? queues.get(part.name) : undefined)}
        {const trouble = $derived(troubleOf(part))}
        {const one = $derived(feeds.get(part.id))}
        {const clocks = $derived(things.schedules.get(part.name))}
        <a
          class="part {part.kind === 'link' ? 'subscription' : part.kind} {trouble?.severity ?? ''}"
          title={trouble && `${trouble.title}\n${trouble.why}`}
          href={href(part)}
          style:left="{part.x}px"
          style:top="{part.y}px"
          style:width="{part.width}px"
          style:height="{part.height}px"
          onpointerenter={() => (near = part.id)}
          onpointerleave={() => (near = '')}
          onfocus={() => (near = part.id)}
          onblur={() => (near = '')}
        >
          <span class="row name">
            {#if part.kind !== 'subscription'}
              <span class="sign">
                <Icon name={ICONS[part.kind]} size={14} />
              </span>
            {/if}
            <span class="cut">{part.name}</span>{#if trouble && queue?.counters?.ready}<span
                class="small muted number count"
              >
                {short(queue.counters.ready)}
              </span>{/if}
            {#if one}<span class="count"><VersionTag subscription={one} /></span>{/if}
            {#if part.kind === 'topic' && clocks}
              <span class="sign clock" title={text.schedules(clocks.join(', '))}>
                <Icon name="schedules" size={12} />
              </span>
            {/if}
          </span>
          {#if trouble}
            <span class="row small {trouble.severity}">
              <Icon name="alert" size={12} /><span class="cut">{trouble.title}</span>
              {@render marks(part)}
            </span>
          {:else if part.kind === 'topic'}
            <span class="row small muted number marked">
              <span>{pace(arriving(part.name))}{language.text.perSecond}</span>
              {@render marks(part)}
            </span>
          {:else if part.kind === 'link'}
            {const rate = $derived(linkRate(part.name))}
            <span class="small muted number">
              {rate === undefined ? '–' : pace(rate) + language.text.perSecond}
            </span>
          {:else if part.host}
            <span class="small muted cut" title={part.host}>{part.host}</span>
          {:else if queue?.counters}
            <span class="small number cut muted">
              {short(queue.counters.ready)}
              {text.ready}
            </span>
          {:else if one}
            {const taken = $derived(wayOf(one))}
            <span class="row small muted">
              {#if inForce(one).length > 0}
                <span class="sign"><Icon name="plugins" size={12} /></span><span
                  class="cut"
                  title={rule(inForce(one))}
                >
                  {rule(inForce(one))}
                </span>
              {:else}
                <span class="cut" title={taken.value}>
                  {brief(taken) || language.text.topics.ways[taken.way]}
                </span>
              {/if}
            </span>
          {/if}
        </a>
      {/each}
      {#each picture.ways as way, at (at)}
        {const rate = $derived(way.of && rateOf(way.of))}
        {#if way.shift || way.feed || (way.of?.place && rate?.perSecond)}
          <span
            class={['rate number', { far: !isNear(way) }]}
            style:left="{way.label.x}px"
            style:top="{way.label.y}px"
          >
            {#if way.shift}<Shift shift={way.shift} />
            {:else if way.feed}{text.feeds[way.feed.kind]}
            {:else if rate}{written(rate)}{/if}
          </span>
        {/if}
      {/each}
    </div>
  </div>
</div>
<p class="small muted note">{text.about}</p>

<style>
  .frame {
    overflow-x: auto;
    padding: 4px 0 12px;
  }

  .marked {
    gap: 4px;
  }

  .marked > :first-child {
    margin-right: auto;
  }

  .scaled {
    position: relative;
    transform-origin: 0 0;
  }

  svg {
    position: absolute;
    inset: 0;
    overflow: visible;
  }

  path {
    fill: none;
    stroke-linecap: round;
  }

  .way {
    stroke: var(--edge);
    opacity: 0.65;
  }

  .letters {
    stroke-dasharray: 2 5;
  }

  .flow {
    stroke: var(--accent);
    stroke-dasharray: 1 13;
    opacity: 0.85;
    animation: flow 2s linear infinite;
  }

  .shifted path {
    stroke: currentColor;
  }

  @keyframes flow {
    to {
      stroke-dashoffset: -14;
    }
  }

  g,
  .rate {
    transition: opacity 0.15s;
  }

  .far {
    opacity: 0.15;
  }

  .part {
    position: absolute;
    display: grid;
    align-content: center;
    padding: 0 12px;
    background: var(--surface);
    border: 1px solid var(--line);
    border-radius: 9px;
    font-size: 13px;
  }

  .part[href]:hover {
    border-color: var(--accent);
  }

  .part .small {
    font-size: 12px;
    line-height: 16px;
  }

  .name {
    gap: 7px;
    font-weight: 500;
  }

  .sign {
    display: flex;
    color: var(--muted);
  }

  .topic .sign {
    color: var(--accent);
  }

  .subscription {
    border-style: dashed;
    border-color: var(--edge);
    background: var(--ground);
  }

  .remote {
    border-radius: 25px;
    padding: 0 18px;
  }

  .count,
  .topic .clock {
    margin-left: auto;
    color: var(--muted);
  }

  .part.warn {
    border-color: color-mix(in oklab, var(--warn) 50%, var(--line));
  }

  .part.bad {
    border-color: color-mix(in oklab, var(--bad) 60%, var(--line));
  }

  .part.warn,
  .part.bad {
    color: inherit;
  }

  .rate {
    position: absolute;
    translate: -50% -50%;
    padding: 0 5px;
    font-size: 11px;
    line-height: 12px;
    color: var(--muted);
    background: var(--ground);
    border-radius: 4px;
    pointer-events: none;
  }

  .note {
    max-width: 640px;
    margin-top: 8px;
  }
</style>
