<script lang="ts">
  // One change: its running step, its impact, its difference, and the actions on it.
  import { call, type Schemas } from '../api/client'
  import Viewer from '../editor/Viewer.svelte'
  import { language, time } from '../language.svelte'
  import { live, ONCE } from '../live.svelte'
  import { link } from '../route.svelte'
  import { changesText } from '../text/changes'
  import { redoText } from '../text/redo'
  import { routingText } from '../text/routing'
  import Facts from '../ui/Facts.svelte'
  import State from '../ui/State.svelte'
  import Title from '../ui/Title.svelte'
  import { describeRules } from './change/changes'
  import Comparison from './change/Comparison.svelte'
  import End from './change/End.svelte'
  import Status from './change/Status.svelte'
  import Queues from './redo/Queues.svelte'
  import Redo from './redo/Redo.svelte'
  import Guard from './routing/Guard.svelte'
  import Steps from './routing/Steps.svelte'

  let { name }: { name: string; more: string } = $props()

  /** How many differences are shown at first, and added by each click. */
  const MEMBERS = 10

  const text = $derived(changesText())
  const path = $derived({ change: Number(name) })
  const shown = live((signal) => call('get', '/v1/changes/{change}', { path, signal }))
  const rules = live(
    (signal) => call('get', '/v1/changes/{change}', { path, query: { rules: true }, signal }),
    ONCE,
  )
  let memberCount = $state(MEMBERS)
  let dialog = $state<'promote' | 'rollback' | 'redo'>()
  const onclose = () => (dialog = undefined)

  const written = ({ at, by, reason }: Schemas['ChangeTransition']) =>
    [time(at), by, reason].filter(Boolean).join(' · ')
</script>

<State of={shown} height={500}>
  {#snippet children(change)}
    {const isRunning = $derived(change.state === 'running')}
    <Title section="changes" name={language.text.overview.change.title(change.number)}>
      {#snippet tags()}<Status {change} />{/snippet}
      {#if change.state !== 'rolled_back'}
        <button
          class="button danger"
          disabled={shown.isStale}
          onclick={() => (dialog = 'rollback')}
        >
          {text.rollback.submit}
        </button>
      {/if}
      <button
        class="button"
        disabled={shown.isStale}
        onclick={() => (dialog = isRunning ? 'promote' : 'redo')}
      >
        {isRunning ? text.promote.submit : redoText().open}
      </button>
    </Title>

    <div class="stack">
      <Facts
        facts={[
          [text.project, change.project],
          [text.opened, written(change.opened)],
          [text.ended, change.ended && written(change.ended)],
          [text.waitsFor, change.waits_for?.join(', ')],
        ]}
      />
      {#if isRunning}
        {const { start, trial } = $derived(routingText())}
        <section class="panel running" aria-labelledby="rollout">
          <div>
            <h2 id="rollout">{start.title}</h2>
            <p class="small muted">
              {trial.share(change.share_percent)}
              {#if change.fallback}{trial.fallback}{/if}
            </p>
          </div>
          <Steps share={change.share_percent} steps={change.steps ?? []} />
          <Guard trial={change} />
        </section>
      {/if}
      {#if change.redone}
        {const { redone, last, hidden } = $derived(redoText())}
        <section class="panel" aria-labelledby="redone">
          <div>
            <h2 id="redone">{redone}</h2>
            <p class="small muted">{last(written(change.redone))}</p>
          </div>
          <Queues rows={change.redone.queues} />
          {#if change.redone.hidden}<p class="small muted">{hidden(change.redone.hidden)}</p>{/if}
        </section>
      {/if}
      <Comparison number={change.number} />
      <section class="panel" aria-labelledby="difference">
        <h2 id="difference">{text.difference}</h2>
        <State of={rules}>
          {#snippet children({ members })}
            <div class="stack">
              {#each members.slice(0, memberCount) as member (member.name)}
                <div>
                  <h3>
                    <a class="link" href={link(['topics', ...member.name.split('/')])}>
                      {member.name}
                    </a>
                  </h3>
                  <Viewer
                    original={describeRules(member.old ?? member.new)}
                    text={describeRules(member.new ?? member.old)}
                    label={text.effects[member.effect] ?? member.effect}
                  />
                </div>
              {/each}
              {#if members.length > memberCount}
                <button class="link small" onclick={() => (memberCount += MEMBERS)}>
                  {language.text.overview.more(members.length - memberCount)}
                </button>
              {/if}
            </div>
          {/snippet}
        </State>
      </section>
    </div>

    {#if dialog === 'redo'}<Redo of={path} revision={change.state} {onclose} />
    {:else if dialog}<End {change} action={dialog} {onclose} />{/if}
  {/snippet}
</State>

<style>
  .stack,
  section {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 16px;
    overflow-wrap: anywhere;
  }

  section {
    gap: 12px;
    padding: 14px 18px 16px;
  }

  .running {
    border-color: var(--accent);
  }
</style>
