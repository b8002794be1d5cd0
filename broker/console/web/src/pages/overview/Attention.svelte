<script lang="ts">
  // What somebody should look at, the worst first; else that all is well.
  import type { Schemas } from '../../api/client'
  import { diagnose, type Severity } from '../../diagnosis'
  import type { Queue } from '../../figures'
  import {
    alarmTrouble,
    pushCauses,
    queueTrouble,
    subscriptionTrouble,
    type Checked,
  } from '../../health'
  import { language } from '../../language.svelte'
  import { live, SELDOM } from '../../live.svelte'
  import { link } from '../../route.svelte'
  import Icon from '../../ui/Icon.svelte'
  import { called, href } from '../alarm/words'

  interface Props {
    queues: Queue[]
    sources: Map<string, string[]>
    subscriptions: Checked[]
    cluster: Schemas['Cluster'] | undefined
    alarms: Schemas['AlarmState'][]
    /** Whether all inputs have loaded: a partial list would be reordered under the pointer. */
    isLoaded: boolean
    /** Whether the queues' counters are current. */
    isKnown: boolean
  }

  let { queues, sources, subscriptions, cluster, alarms, isLoaded, isKnown }: Props = $props()

  const SHOWN = 6

  interface Item {
    key: string
    severity: Severity
    subject: string
    title: string
    why: string
    href: string
  }

  const text = $derived(language.text.overview)
  let isWhole = $state(false)

  // A string, so that refreshing the queues repeats the diagnoses only if other queues fail.
  const failing = $derived(
    queues
      .filter((one) => one.push && diagnose(one).code === 'push_fails')
      .map((one) => one.name)
      .join(),
  )
  const causes = live((signal) => pushCauses(failing ? failing.split(',') : [], signal), SELDOM)

  const ofQueues = $derived(
    queues.flatMap((queue): Item[] => {
      const trouble = queueTrouble(queue, sources.get(queue.name), causes.data?.get(queue.name))
      const href = link(['queues', queue.name])
      return trouble ? [{ key: `q ${queue.name}`, subject: queue.name, ...trouble, href }] : []
    }),
  )

  const ofSubscriptions = $derived(
    subscriptions.flatMap((one): Item[] => {
      const trouble = subscriptionTrouble(one)
      const subject = `${one.topic} / ${one.name}`
      const href = link(['topics', one.topic!, one.name])
      return trouble ? [{ key: `s ${subject}`, subject, ...trouble, href }] : []
    }),
  )

  const ofCluster = $derived.by((): Item[] => {
    const groups = cluster?.groups ?? []
    const members = groups.flatMap((group) => group.members)
    const silent = new Set(members.filter((one) => one.reachable === false).map((one) => one.node))
    const href = link(['cluster'])
    const item = (subject: string, why: string): Item => ({
      key: subject,
      severity: 'bad',
      subject: '',
      title: subject,
      why,
      href,
    })
    return [
      ...groups
        .filter((group) => group.halted)
        .map((group) => item(text.halted(group.id, cluster!.node), text.haltedWhy)),
      ...groups
        .filter((group) => group.leader == null)
        .map((group) => item(text.noLeader(group.id), text.noLeaderWhy)),
      ...[...silent].map((node) => item(text.silentNode(node), text.silentNodeWhy)),
    ]
  })

  /** The same with what alarms fire for: one line for each thing, as urgent as its worst alarm. */
  const items = $derived.by(() => {
    const found = new Map(
      [...ofCluster, ...ofQueues, ...ofSubscriptions].map((item) => [
        item.subject || item.key,
        item,
      ]),
    )
    for (const one of alarms) {
      if (one.severity === 'info') continue
      const subject = called(one.metric, one.object).replace('/', ' / ')
      const known = found.get(subject) ?? {
        key: `a ${subject}`,
        subject,
        ...alarmTrouble(one),
        href: href(one),
      }
      const severity = one.severity === 'critical' ? 'bad' : known.severity
      found.set(subject, { ...known, severity })
    }
    return [...found.values()].sort(
      (a, b) => Number(b.severity === 'bad') - Number(a.severity === 'bad'),
    )
  })
</script>

<section class="panel" aria-labelledby="attention">
  {#if isLoaded && items.length > 0}
    <h2 id="attention">{text.attention} <span class="muted number">{items.length}</span></h2>
    <ul>
      {#each isWhole ? items : items.slice(0, SHOWN) as item (item.key)}
        <li>
          <a href={item.href}>
            <span class={item.severity}><Icon name="alert" /></span>
            <span class="words">
              <span class="row first">
                {#if item.subject}<strong class="cut">{item.subject}</strong>{/if}
                <span class="title">{item.title}</span>
              </span>
              <span class="muted small">{item.why}</span>
            </span>
            <span class="muted"><Icon name="right" size={14} /></span>
          </a>
        </li>
      {/each}
    </ul>
    {#if !isWhole && items.length > SHOWN}
      <button class="link small all" onclick={() => (isWhole = true)}>
        {text.more(items.length - SHOWN)}
      </button>
    {/if}
  {:else}
    <div class="row calm" class:unknown={!isLoaded || !isKnown}>
      <span class="good"><Icon name="check" /></span>
      <span>
        <h2 id="attention">{text.calm}</h2>
        <span class="muted small">{text.calmWhy}</span>
      </span>
    </div>
  {/if}
</section>

<style>
  h2 {
    padding: 14px 18px 10px;
  }

  li {
    border-top: 1px solid var(--line);
  }

  a {
    display: grid;
    grid-template-columns: 16px minmax(0, 1fr) 14px;
    gap: 12px;
    align-items: center;
    padding: 10px 18px;
  }

  a:hover {
    background: var(--hover);
  }

  li:last-child a {
    border-radius: 0 0 9px 9px;
  }

  a > span:first-child {
    align-self: start;
    padding-top: 2px;
  }

  .words {
    display: grid;
    gap: 1px;
    overflow-wrap: anywhere;
  }

  .first {
    flex-wrap: wrap;
    gap: 0 10px;
    font-size: 13.5px;
  }

  strong {
    font-weight: 600;
  }

  .all {
    padding: 8px 18px 14px 46px;
  }

  .calm {
    gap: 12px;
    min-height: 76px;
    padding: 0 18px;
  }

  .calm h2 {
    padding: 0;
  }

  .unknown > * {
    visibility: hidden;
  }
</style>
