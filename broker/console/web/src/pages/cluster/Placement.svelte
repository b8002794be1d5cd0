<script lang="ts">
  // The controller's view: what each node holds, the moves in progress, and the next steps.
  import { call, type Schemas } from '../../api/client'
  import { Deed } from '../../deed.svelte'
  import { bytes, language, time } from '../../language.svelte'
  import type { Live } from '../../live.svelte'
  import Confirm from '../../ui/Confirm.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import State from '../../ui/State.svelte'
  import CancelMove from './CancelMove.svelte'
  import CopyLimit from './CopyLimit.svelte'

  type Plan = Schemas['ClusterPlan']
  type Step = Schemas['PlacementStep']

  let { shown }: { shown: Live<Plan> } = $props()

  const STEPS_MAX = 10
  const DRAIN = '/v1/cluster/members/{node}/drain'

  const cluster = $derived(language.text.cluster)
  const text = $derived(cluster.placement)
  const deed = new Deed()
  let draining = $state(0)
  let cancelling = $state<number>()
  let isLimiting = $state(false)

  const held = (plan: Plan, node: number) =>
    plan.groups.filter((one) => one.group > 0 && [...one.nodes, ...one.leaving].includes(node))
  const route = (from: number[], to: number[]) =>
    [from, to]
      .filter((nodes) => nodes.length > 0)
      .map((nodes) => nodes.map(cluster.node).join(', '))
      .join(' → ')

  const pause = (paused: boolean) =>
    deed.run(() => call('post', '/v1/cluster/balancing', { body: { paused } }))
  const keep = (node: number) => deed.run(() => call('delete', DRAIN, { path: { node } as never }))

  async function drain(): Promise<string> {
    const node = draining
    await call('post', DRAIN, { path: { node } as never })
    return text.drainStarted(node)
  }
</script>

{#snippet step(one: Step)}
  <span>{text.actions[one.action]}</span>
  {#if one.action !== 'remove_node'}<span class="tag">{cluster.group} {one.group}</span>{/if}
  <span>{route(one.from, one.to)}</span>
  <span class="muted small">{one.reason}</span>
{/snippet}

<section aria-labelledby="placement">
  <h2 id="placement">{text.title}</h2>
  <State of={shown} height={160}>
    {#snippet children(plan)}
      {const { balancing } = $derived(plan)}
      {const moves = $derived(
        plan.groups.filter((one) => one.joining.length + one.leaving.length > 0),
      )}
      <div class="row spread wrap summary">
        {#if balancing}
          <p class={balancing.paused ? 'warn' : 'muted'}>
            {balancing.paused ? text.paused : text.on(balancing.replicas)}
            {text.copyLimitIs(balancing.copy_mib_per_second ?? 0)}
          </p>
          <div class="row wrap">
            <button class="button small" onclick={() => (isLimiting = true)}>
              {text.setCopyLimit}
            </button><button class="button small" onclick={() => pause(!balancing.paused)}>
              {balancing.paused ? text.resume : text.pause}
            </button>
          </div>
        {:else}
          <p class="muted">{text.off} <code>millrace cluster balance</code></p>
        {/if}
      </div>
      {#if deed.problem}<Refusal problem={deed.problem} />{/if}
      {#if balancing}
        {#each plan.warnings as warning (warning)}<p class="warn summary">{warning}</p>{/each}
        <div class="panel scroll">
          <table class="list">
            <thead>
              <tr>
                <th>{cluster.name}</th><th>{text.zone}</th><th>{text.state}</th><th>
                  {cluster.groups}
                </th><th>{text.stored}</th><td></td>
              </tr>
            </thead>
            <tbody>
              {#each plan.nodes as one (one.node)}
                {const groups = $derived(held(plan, one.node))}
                <tr>
                  <td>
                    {cluster.node(one.node)}
                  </td>
                  <td>{one.zone ?? '–'}</td>
                  <td>
                    <span
                      class={{
                        warn: one.health === 'recovering',
                        bad: one.health === 'silent' || one.health === 'dead',
                      }}
                    >
                      {text.health[one.health]}
                    </span>
                    {#if one.draining}<span class="tag">{text.draining}</span>{/if}
                  </td>
                  <td>{groups.map((group) => group.group).join(', ') || '–'}</td>
                  <td class="number">
                    {bytes(groups.reduce((sum, group) => sum + group.bytes, 0))}
                  </td>
                  <td class="action">
                    <button
                      class="button small"
                      onclick={() => (one.draining ? keep(one.node) : (draining = one.node))}
                    >
                      {one.draining ? text.cancelDrain : text.drain}
                    </button>
                  </td>
                </tr>
              {/each}
            </tbody>
          </table>
        </div>
        {#if moves.length + plan.moves.length > 0}
          <h3>{text.moves}</h3>
          <ul>
            {#each plan.moves as one (one.resource)}
              <li class="row wrap">
                <span class="tag accent">{one.resource}</span>
                <span>{cluster.group} {one.from} → {cluster.group} {one.to}</span>
              </li>
            {/each}
            {#each moves as one (one.group)}
              <li class="row wrap">
                <span class="tag accent">{cluster.group} {one.group}</span>
                <span>{route(one.leaving, one.joining)}</span>
                <span class="muted small number">
                  {bytes(one.bytes)}
                </span>{#if one.joining.length > 0}<button
                    class="button small"
                    onclick={() => (cancelling = one.group)}
                  >
                    {text.actions.cancel_move}
                  </button>{/if}
              </li>
            {/each}
          </ul>
        {/if}
        {#if plan.steps.length > 0}
          <h3>{text.next} <span class="muted number">{plan.steps.length}</span></h3>
          <ul>
            {#each plan.steps.slice(0, STEPS_MAX) as one, at (at)}<li class="row wrap">
                {@render step(one)}
              </li>{/each}
          </ul>
        {/if}
        {#if plan.history.length > 0}
          <details>
            <summary class="small muted">{text.history}</summary>
            <ul>
              {#each plan.history as one, at (at)}<li class="row wrap">
                  <span class="muted small number">{time(one.at)}</span>{@render step(one.step)}
                </li>{/each}
            </ul>
          </details>
        {/if}
      {/if}
    {/snippet}
  </State>
</section>

{#if isLimiting}
  <CopyLimit
    current={shown.data?.balancing?.copy_mib_per_second}
    onclose={() => (isLimiting = false)}
  />
{:else if cancelling !== undefined}
  <CancelMove group={cancelling} onclose={() => (cancelling = undefined)} />
{:else if draining}
  <Confirm
    title={text.drainTitle(draining)}
    why={text.drainWhy}
    name={String(draining)}
    submit={text.drain}
    run={drain}
    onclose={() => (draining = 0)}
  />
{/if}

<style>
  h2,
  h3,
  details {
    margin: var(--gap) 0 6px;
  }

  .summary {
    margin-bottom: 12px;
  }

  .scroll {
    overflow-x: auto;
  }

  .action {
    text-align: right;
  }

  li {
    padding: 5px 0;
  }
</style>
