<script lang="ts">
  // What became of an event in each queue, and what each subscription did with it.
  import type { ComponentProps } from 'svelte'

  import type { Schemas } from '../api/client'
  import { language, whole } from '../language.svelte'
  import Timeline from '../pages/history/Timeline.svelte'
  import { isKnown } from '../pages/history/words'
  import Pins from '../pages/lookup/Pins.svelte'
  import { link, messageLink } from '../route.svelte'
  import { changesText } from '../text/changes'
  import { historyText } from '../text/history'
  import { incidents } from '../text/incidents'
  import { routingText } from '../text/routing'
  import { verdictText } from '../text/verdicts'
  import Icon, { type IconName } from './Icon.svelte'
  import Unknowns from './Unknowns.svelte'

  type Place = Schemas['PlaceView']

  interface Props {
    event: Pick<Schemas['EventView'], 'subscriptions' | 'timelines' | 'change' | 'unknown'>
    resend?: ComponentProps<typeof Timeline>['resend']
  }

  let { event, resend }: Props = $props()

  const timelines = $derived(event.timelines ?? [])
  const decisions = $derived(event.subscriptions ?? [])
  const text = $derived(verdictText())
  const followed = $derived(incidents().followed)
  /** What the broker says of a filter that did not match, in the words of the page. */
  function reasonOf(said: string): string {
    const parts = said.match(/^(\/filter\/\S+) wants (.+), and the event has ([^.]+|[\d.]+)$/)
    return parts ? text.clause(parts[1]!, parts[2]!, parts[3]!) : said
  }

  const signs: Record<string, [IconName, string]> = {
    delivered: ['check', 'good'],
    filtered: ['close', 'muted'],
    dropped: ['close', 'muted'],
    held: ['schedules', 'muted'],
    parked: ['pause', 'warn'],
    rejected: ['alert', 'bad'],
    waiting: ['pause', 'muted'],
    skipped: ['close', 'muted'],
    dead: ['alert', 'bad'],
    unknown: ['info', 'muted'],
  }

  /** Whether a timeline says what became of a delivery, which makes its bare state redundant. */
  const isAccountedFor = ({ queue }: Place) =>
    timelines.some((timeline) => timeline.queue === queue && isKnown(timeline))

  const mayBeDead = (place: Place) =>
    place.search_incomplete && !place.found && !isAccountedFor(place)

  /** The sequence under which the message still waits in the queue that it was delivered to. */
  const waitingAs = ({ state, sequence }: Place) =>
    state === 'gone' || state === 'carried' ? undefined : sequence

  function letterQueuesOf(queue: string): string[] {
    const places = decisions.flatMap(({ to }) => to).filter((place) => place.queue === queue)
    return places.flatMap(({ found }) => (found?.dead_letter ? [found.queue] : []))
  }

  /** A delivery is no success if its message became a dead letter, or may have. */
  function fateOf({ outcome, to }: Schemas['DecisionView']): string {
    if (outcome !== 'delivered') return outcome
    if (to.some((place) => place.found?.dead_letter)) return 'dead'
    return to.some(mayBeDead) ? 'unknown' : outcome
  }
</script>

<div>
  {#each timelines as timeline (timeline.queue)}
    <Timeline {timeline} letterQueues={letterQueuesOf(timeline.queue)} {resend} />
  {/each}
  {#if timelines.length > 0}<h3 class="small muted">{historyText().rules}</h3>{/if}
  {#if decisions.length === 0}
    <p class="muted small">{text.none}</p>
  {/if}
  <ul>
    {#each decisions as one, at (at)}
      {const fate = $derived(fateOf(one))}
      {const [icon, tone] = $derived(signs[fate] ?? (['alert', 'muted'] as const))}
      <li>
        <span class={tone}><Icon name={icon} /></span>
        <div class="words">
          <div class="row wrap">
            <strong>{one.topic ? `${one.topic} / ` : ''}{one.name ?? text.forgotten}</strong>
            {#if one.version}<span class="tag">{routingText().version(one.version)}</span>{/if}
            <span class="small {tone}">
              {fate === 'dead'
                ? followed.dead
                : fate === 'held'
                  ? routingText().timers.heldOutcome
                  : (text.outcomes[one.outcome as 'delivered'] ?? one.outcome)}
            </span>
            {#if one.plugin}<span class="tag">{one.plugin}</span>{/if}
          </div>
          <Pins pins={one.lookups} />
          {#each one.to as place, index (index)}
            <div class="row wrap small">
              {#if place.queue}
                <a class="link" href={messageLink(place.queue, waitingAs(place))}>
                  {place.queue}
                </a>
              {:else if place.topic}
                <a class="link" href={link(['topics', place.topic])}>{place.topic}</a>
              {/if}
              {#if place.found}
                {const { queue, sequence, state, dead_letter } = $derived(place.found)}
                <span class="muted" aria-hidden="true">→</span>
                <a class="link reason" href={messageLink(queue, sequence)}>
                  {dead_letter ? followed.letterIn(queue) : followed.nowIn(queue, sequence)}
                </a>
                {#if !dead_letter}<span class="muted">{text.places[state as 'ready']}</span>{/if}
              {:else if place.state && !isAccountedFor(place)}<span class="muted">
                  {text.places[place.state as 'ready']}
                </span>{/if}
            </div>
            {#if place.found?.dead_letter}
              {const { reason, detail } = $derived(place.found.dead_letter)}
              <p class="small reason">
                {language.text.queues.deaths[reason]}{detail ? `: ${detail}` : ''}
              </p>
            {:else if mayBeDead(place)}
              <p class="small warn">{followed.incomplete}</p>
            {/if}
          {/each}
          {#if fate === 'held'}<p class="small muted">{routingText().timers.heldWhy}</p>
          {:else if one.reason}<p class="small muted reason">{reasonOf(one.reason)}</p>{/if}
          {#each one.log ?? [] as line (line.at + line.text)}
            <pre class="small muted">{line.level}  {line.text}</pre>
          {/each}
          {#if one.config_digest || one.fuel}
            <details class="small muted">
              <summary>{historyText().details}</summary>
              {#if one.config_digest}
                <p>{historyText().digest} <code>{one.config_digest}</code></p>
              {/if}
              {#if one.fuel}<p class="number">{text.fuel(whole(one.fuel))}</p>{/if}
            </details>
          {/if}
        </div>
      </li>
    {/each}
  </ul>
</div>
<Unknowns unknown={event.unknown} />
{#if event.change}
  {const { number, side, redone } = $derived(event.change)}
  <p class="small">
    <a href={link(['changes', String(number)])}>
      {changesText().routedBy(number, side === 'new', redone)}
    </a>
  </p>
{/if}

<style>
  li {
    display: grid;
    grid-template-columns: 16px minmax(0, 1fr);
    gap: 10px;
    padding: 10px 0;
    border-top: 1px solid var(--line);
  }

  li:first-child {
    border-top: 0;
  }

  li > span {
    padding-top: 2px;
  }

  .words {
    display: grid;
    gap: 3px;
  }

  strong {
    font-weight: 600;
  }

  .reason {
    overflow-wrap: anywhere;
  }

  h3 {
    margin-top: 16px;
  }

  summary {
    width: fit-content;
    cursor: pointer;
  }

  pre {
    white-space: pre-wrap;
  }
</style>
