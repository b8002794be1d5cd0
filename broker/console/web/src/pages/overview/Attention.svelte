<script lang="ts">
  // What somebody should look at, the worst first; else that all is well.
  import type { Schemas } from '../../api/client'
  import { findingTrouble } from '../../findings'
  import { language } from '../../language.svelte'
  import type { Live } from '../../live.svelte'
  import { link } from '../../route.svelte'
  import Icon from '../../ui/Icon.svelte'
  import Refusal from '../../ui/Refusal.svelte'
  import { called, href } from '../alarm/words'

  interface Props {
    diagnosed: Live<Schemas['AccountDiagnosis']>
    /** Whether a banner already reports a lost majority. */
    isDown: boolean
    /** The node that serves the page. */
    node?: number
  }

  let { diagnosed, isDown, node }: Props = $props()

  const SHOWN = 6

  const text = $derived(language.text.overview)
  let isWhole = $state(false)

  function pageOf({ kind, name, code, evidence }: Schemas['ResourceFinding']) {
    if (code === 'deliveries_stopped') return link(['changes', evidence.cause!])
    if (code === 'change_open' || code === 'change_rolled_back') return link(['changes'])
    return href({ metric: kind, object: name })
  }

  function item(one: Schemas['ResourceFinding']) {
    const { kind, name, code, severity, evidence } = one
    const isTitled = ['node', 'group'].includes(kind) && code !== 'alarm_fires'
    const words = findingTrouble(one)
    if (code === 'group_halted' && node) words.title = text.halted(Number(name), node)
    return {
      key: `${kind} ${name} ${code} ${code === 'alarm_fires' ? evidence.names : ''}`,
      subject: isTitled ? '' : called(kind, name).replace('/', ' / '),
      href: pageOf(one),
      severity,
      ...words,
    }
  }

  const all = $derived(diagnosed.data?.findings ?? [])
  const hasNoLeader = $derived(isDown || all.some((one) => one.code === 'no_leader'))
  const items = $derived(
    all
      .filter(
        ({ code }) => !(isDown && code === 'no_leader') && !(hasNoLeader && code === 'node_away'),
      )
      .map(item),
  )
  const unexamined = $derived(diagnosed.data?.unexamined ?? 0)
</script>

<section class="panel" aria-labelledby="attention" hidden={isDown && items.length === 0}>
  {#if diagnosed.problem}
    <h2 id="attention">{text.attention}</h2>
    <Refusal problem={diagnosed.problem} isQuestion />
  {:else if items.length > 0 || unexamined > 0}
    <h2 id="attention">{text.attention} <span class="muted number">{items.length}</span></h2>
    <ul>
      {#each isWhole ? items : items.slice(0, SHOWN) as item (item.key)}
        <li>
          <a href={item.href}>
            <span class={item.severity}>
              <Icon name={item.severity === 'info' ? 'info' : 'alert'} />
            </span>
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
        {text.more(items.length - SHOWN + unexamined)}
      </button>
    {:else if unexamined > 0}
      <p class="muted small all">{text.unexamined(unexamined)}</p>
    {/if}
  {:else if !isDown}
    <div class={['row calm', { unknown: !diagnosed.data }]}>
      <span class="good"><Icon name="check" /></span>
      <span>
        <h2 id="attention">{text.calm}</h2>
        <span class="muted small">{diagnosed.data?.partial ? text.calmPartial : text.calmWhy}</span>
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
