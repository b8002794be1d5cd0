<script lang="ts">
  // The figures of a running trial against the limits of its guard, and what happens next.
  import type { Schemas } from '../../api/client'
  import { duration, exact, percent, whole } from '../../language.svelte'
  import { attention } from '../../live.svelte'
  import { routingText } from '../../text/routing'

  interface Props {
    trial: Schemas['Deployment'] | Schemas['RoutingChange']
    /** When the step began, if that is known. */
    since?: string
    hasTimers?: boolean
  }

  let { trial, since, hasTimers = false }: Props = $props()

  const text = $derived(routingText().guard)
  const guard = $derived({ failures_percent: 1, min_events: 20, ...trial.guard })
  const { score, steps = [], share_percent: share } = $derived(trial)
  const events = $derived(score?.events ?? 0)
  const failed = $derived(trial.newly_failed ?? 0)
  /** Events on which both versions fail prove nothing. */
  const proven = $derived(events - Math.max(0, (score?.failed.to ?? 0) - failed))
  const age = $derived(since ? Math.max(0, attention.now - Date.parse(since)) / 1_000 : 0)
  const fuel = $derived(score?.fuel_p99.from ? score.fuel_p99.to / score.fuel_p99.from : undefined)

  const part = (count: number) => `${whole(count)} · ${percent(events ? count / events : 0)}`
  const most = (limit?: number) =>
    limit === undefined ? text.noLimit : text.atMost(exact(limit / 100, 'percent'))
  const isOver = (count: number, limit?: number) => count * 100 > (limit ?? 100) * events

  const figures = $derived(
    [
      {
        name: text.failures,
        value: part(failed),
        limit: most(guard.failures_percent),
        isOver: isOver(failed, guard.failures_percent),
      },
      {
        name: text.drift,
        value: part(score?.drifted ?? 0),
        limit: most(guard.drift_percent),
        isOver: isOver(score?.drifted ?? 0, guard.drift_percent),
      },
      guard.fuel_p99_ratio !== undefined && {
        name: text.fuel,
        value: fuel ? percent(fuel) : '–',
        limit: most(guard.fuel_p99_ratio * 100),
        isOver: (fuel ?? 0) > guard.fuel_p99_ratio,
      },
      {
        name: text.events,
        value: whole(proven),
        limit: text.atLeast(whole(guard.min_events)),
      },
      !!since && {
        name: text.time,
        value: duration(age),
        limit: guard.seconds ? text.atLeast(duration(guard.seconds)) : text.noLimit,
      },
    ].filter((figure) => figure !== false),
  )

  const next = $derived.by(() => {
    if (!guard.seconds) return text.waits
    const step = steps.find((one) => one > share)
    const [seconds, lacking] = [Math.ceil(guard.seconds - age), guard.min_events - proven]
    const conditions = [
      seconds > 0 && (since ? text.inTime : text.afterStep)(duration(seconds)),
      lacking > 0 && text.afterEvents(lacking),
      hasTimers && text.afterTimer,
    ].filter((condition) => condition !== false)
    return text.next(step, conditions)
  })
</script>

<dl>
  {#each figures as { name, value, limit, isOver } (name)}
    <div>
      <dt class="small muted">{name}</dt>
      <dd class={['value number', { bad: isOver }]}>{value}</dd>
      <dd class="small muted">{limit}</dd>
    </div>
  {/each}
</dl>
<p>
  {next}
  {#if score?.skipped}<span class="muted">{text.skipped(whole(score.skipped))}</span>{/if}
</p>

<style>
  dl {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(140px, 1fr));
    gap: 12px 18px;
  }

  .value {
    font-size: 17px;
    line-height: 26px;
    font-weight: 600;
  }
</style>
