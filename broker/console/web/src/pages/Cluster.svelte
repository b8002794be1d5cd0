<script lang="ts">
  // Which node leads what, how far the others are, and what can be done about it.
  import { call, Problem, type Schemas } from '../api/client'
  import { Deed } from '../deed.svelte'
  import { SHOWN_MAX } from '../figures'
  import { leaderless, nodeState } from '../findings'
  import { language, whole } from '../language.svelte'
  import { live, SELDOM } from '../live.svelte'
  import { link } from '../route.svelte'
  import { told } from '../told.svelte'
  import Confirm from '../ui/Confirm.svelte'
  import Icon from '../ui/Icon.svelte'
  import NodeDot from '../ui/NodeDot.svelte'
  import Outage from '../ui/Outage.svelte'
  import Refusal from '../ui/Refusal.svelte'
  import State from '../ui/State.svelte'
  import AddNode from './cluster/AddNode.svelte'
  import Move from './cluster/Move.svelte'
  import Nodes from './cluster/Nodes.svelte'
  import Placement from './cluster/Placement.svelte'

  type Group = Schemas['Group']

  const text = $derived(language.text.cluster)
  const shown = live((signal) => call('get', '/v1/cluster', { signal }))
  const plan = live((signal) => call('get', '/v1/cluster/plan', { signal }))
  const moving = live(async (signal) => {
    const { items } = await call('get', '/v1/queues', { query: { limit: SHOWN_MAX }, signal })
    return items.filter((queue) => queue.moving)
  }, SELDOM / 2)
  /** Why the node that answers cannot serve. */
  const reasons = live(async (signal) => {
    try {
      await call('get', '/readyz', { signal })
      return []
    } catch (problem) {
      if (problem instanceof Problem && problem.status === 503) {
        return problem.errors.map((one) => one.detail)
      }
      throw problem
    }
  }, SELDOM / 2)
  const isDown = $derived(leaderless(shown.data).length > 0)
  const deed = new Deed()
  let asked = $state<'' | 'add' | 'move'>('')
  let leaving = $state(0)

  const member = (group: Group, node: number) => group.members.find((one) => one.node === node)
  const isSilent = (node: number) => !!shown.data && nodeState(shown.data, node) === 'silent'
  const notices = $derived(
    new Set([
      ...(shown.data?.nodes.flatMap((one) => one.sickness ?? []) ?? []),
      ...(isDown ? [] : (reasons.data ?? [])),
    ]),
  )

  /** How many entries of the log a member lacks, as far as the leader knows. */
  function lag(group: Group, node: number): number | undefined {
    const most = member(group, group.leader ?? 0)?.match_index
    const own = member(group, node)?.match_index
    return most == null || own == null ? undefined : Math.max(0, most - own)
  }

  async function lead(node: number) {
    if (await deed.run(() => call('post', '/v1/cluster/transfer', { body: { node } }))) {
      told.say(text.leads(node))
    }
  }

  async function remove() {
    const node = leaving
    await call('delete', '/v1/cluster/members/{node}', { path: { node } as never })
    return text.removed(node)
  }
</script>

<div class="row spread wrap head">
  <h1>{language.text.nav.cluster}</h1>
  <div class="row">
    {#if (shown.data?.groups.length ?? 0) > 2}
      <button class="button" onclick={() => (asked = 'move')}>{text.move}</button>
    {/if}
    <button class="button main" onclick={() => (asked = 'add')}>
      <Icon name="plus" size={14} />{text.add}
    </button>
  </div>
</div>

{#if shown.data}<Outage cluster={shown.data} />{/if}
{#if deed.problem}<Refusal problem={deed.problem} />{/if}
{#each shown.data?.groups.filter((group) => group.halted) ?? [] as group (group.id)}
  <div class="notice halted" role="alert">
    <h2 class="row bad">
      <Icon name="alert" />{language.text.overview.halted(group.id, shown.data!.node)}
    </h2>
    <p>{group.halted}</p>
  </div>
{/each}
{#if shown.data?.on_hold}<p class="notice">{text.onHold}</p>{/if}
{#each notices as notice (notice)}<p class="notice">{notice}</p>{/each}
<State of={shown} height={240}>
  {#snippet children(cluster)}
    {const nodes = $derived(cluster.nodes.map((one) => one.node))}
    <Nodes {cluster} {isSilent} onlead={lead} onleave={(node) => (leaving = node)} />
    {#if nodes.length > 1}
      {#if cluster.format_version > 1 && !isDown}<Placement shown={plan} />{/if}
      <h2 class="title">{text.groups}</h2>
      <div class="panel scroll">
        <table class="list">
          <thead>
            <tr>
              <th>{text.group}</th>
              {#each nodes as node (node)}
                <th>
                  <span class="row">
                    <NodeDot {cluster} {node} />
                    <strong>{text.node(node)}</strong>
                  </span>
                </th>
              {/each}
            </tr>
          </thead>
          <tbody>
            {#each cluster.groups as group (group.id)}
              <tr>
                <td>
                  {text.group}
                  {group.id}
                  <span class="muted small mid">({group.id === 0 ? text.catalog : text.data})</span>
                </td>
                {#each nodes as node (node)}
                  {const one = $derived(member(group, node))}
                  {const behind = $derived(lag(group, node))}
                  <td>
                    {#if !one}
                      <span class="muted">–</span>
                    {:else if isSilent(node)}<span class="bad">{text.silent}</span>
                    {:else if group.leader === node}
                      <span class="tag accent">{text.leader}</span>
                    {:else}
                      <span
                        class={one.accepts_writes || one.state === 'observer' ? 'muted' : 'warn'}
                        title={one.reason}
                      >
                        {text.states[one.state as 'follower'] ?? one.state}
                      </span>
                      {#if behind}<span class="small number warn">−{whole(behind)}</span>{/if}
                    {/if}
                  </td>
                {/each}
              </tr>
            {/each}
          </tbody>
        </table>
      </div>
    {:else}
      <p class="muted small alone">{text.alone}</p>
    {/if}
  {/snippet}
</State>

{#if moving.data?.length}
  <section class="panel moves">
    <h2>{text.moving}</h2>
    <ul>
      {#each moving.data as queue (queue.name)}
        <li class="row spread">
          <a class="link" href={link(['queues', queue.name])}>{queue.name}</a>
          <span class="muted number">{queue.moving!.from} → {queue.moving!.to}</span>
        </li>
      {/each}
    </ul>
  </section>
{/if}

{#if asked === 'add'}
  <AddNode onclose={() => (asked = '')} />
{:else if asked === 'move' && shown.data}
  <Move groups={shown.data.groups.map((group) => group.id)} onclose={() => (asked = '')} />
{:else if leaving}
  <Confirm
    title={text.removeTitle(leaving)}
    why={text.removeWhy}
    name={String(leaving)}
    submit={text.remove}
    run={remove}
    onclose={() => (leaving = 0)}
  />
{/if}

<style>
  .head {
    margin-bottom: 18px;
  }

  .scroll {
    overflow-x: auto;
  }

  strong {
    font-weight: 600;
    color: var(--text);
  }

  .title {
    margin: var(--gap) 0 12px;
  }

  .alone {
    padding-top: 12px;
  }

  .notice {
    padding: 10px 16px;
    margin-bottom: 12px;
    border-radius: 8px;
    background: var(--warn-tint);
  }

  .halted {
    background: var(--bad-tint);
    overflow-wrap: anywhere;
  }

  .moves {
    padding: 16px 18px;
    margin-top: var(--gap);
  }

  li {
    padding: 8px 0;
  }
</style>
