<script lang="ts">
  // For what alarms fire now, or soon will.
  import { call, type Schemas } from '../../api/client'
  import { duration, time } from '../../language.svelte'
  import { alarmsText } from '../../text/alarms'
  import { attention, live, SELDOM } from '../../live.svelte'
  import { link } from '../../route.svelte'
  import Icon from '../../ui/Icon.svelte'
  import State from '../../ui/State.svelte'
  import EditSilence from './EditSilence.svelte'
  import { called, href, rounded } from './words'

  type Standing = Schemas['AlarmState']

  const text = $derived(alarmsText())
  const query = { limit: 200 }
  const all = live((signal) => call('get', '/v1/alarm-states', { query, signal }), SELDOM)
  let chosen = $state<Standing>()

  const value = ({ metric, value }: Standing) => (value === undefined ? '' : rounded(metric, value))

  /** What fires comes first, and of that what is critical. */
  const rank = (one: Standing) => (one.state !== 'firing' ? 2 : one.severity === 'critical' ? 0 : 1)
  const sorted = (items: Standing[]) => items.toSorted((a, b) => rank(a) - rank(b))

  const look = (one: Standing) =>
    one.state !== 'firing' ? 'muted' : one.severity === 'critical' ? 'bad' : 'warn'
</script>

<State of={all} height={120}>
  {#snippet children({ items, next })}
    <section class="panel" aria-label={text.firing}>
      {#if items.length === 0}
        <div class="row calm">
          <span class="good"><Icon name="check" /></span>
          <span>
            <h2>{text.calm}</h2>
            <span class="muted small">{text.calmWhy}</span>
          </span>
        </div>
      {:else}
        <table class="list">
          <thead>
            <tr>
              <th>{text.object}</th>
              <th class="mid">{text.alarm}</th>
              <th class="right mid">{text.value}</th>
              <th class="right mid">{text.since}</th>
              <th><span class="hidden">{text.silence}</span></th>
            </tr>
          </thead>
          <tbody>
            {#each sorted(items) as one (`${one.alarm} ${one.object}`)}
              <tr>
                <td class="lead cut">
                  <span class="row">
                    <span class="sign {look(one)}"><Icon name="alert" size={14} /></span>
                    <a class="row-link cut" href={href(one)}>{called(one.metric, one.object)}</a>
                  </span>
                  <span class="narrow small muted cut">
                    {one.alarm} · {one.state === 'firing' ? value(one) : text.states[one.state]}
                  </span>
                </td>
                <td class="grow mid">
                  <a class="link" href={link(['alarms'], { tab: 'rules', alarm: one.alarm })}>
                    {one.alarm}
                  </a>
                  {#if one.state !== 'firing'}<span class="tag">{text.states[one.state]}</span>{/if}
                </td>
                <td class="right mid number">{value(one)}</td>
                <td class="right mid muted number" title={one.since && time(one.since)}>
                  {one.since ? duration((attention.now - Date.parse(one.since)) / 1_000) : ''}
                </td>
                <td class="right">
                  {#if one.state === 'firing'}
                    <button class="button small" onclick={() => (chosen = one)}>
                      {text.silence}
                    </button>
                  {/if}
                </td>
              </tr>
            {/each}
          </tbody>
        </table>
        <p class="muted small more">{text.valueWhat} {next ? text.cut(items.length) : ''}</p>
      {/if}
    </section>
  {/snippet}
</State>

{#if chosen}
  <EditSilence alarm={chosen.alarm} object={chosen.object} onclose={() => (chosen = undefined)} />
{/if}

<style>
  .panel {
    overflow: hidden;
  }

  .sign {
    display: flex;
  }

  .calm {
    gap: 12px;
    min-height: 76px;
    padding: 0 18px;
  }

  .more {
    padding: 10px 18px;
    border-top: 1px solid var(--line);
  }
</style>
