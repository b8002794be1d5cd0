<script lang="ts">
  // Whether and when an event reached a queue, and what became of it there.
  import type { Schemas } from '../../api/client'
  import { time } from '../../language.svelte'
  import { live, ONCE } from '../../live.svelte'
  import { messageLink } from '../../route.svelte'
  import { historyText } from '../../text/history'
  import { mayResend, type OneEvent } from '../resend/steps'
  import { answerOf, describe, isKnown, isPresent, whyUnknown } from './words'

  interface Props {
    timeline: Schemas['Timeline']
    /** The queues in which the event waits as a dead letter of this queue. */
    letterQueues: string[]
    /** Set where the page can open a resend. */
    resend?: { event: OneEvent; open: (queue: string) => void }
  }

  let { timeline, letterQueues, resend }: Props = $props()

  const text = $derived(historyText())
  const queue = $derived(timeline.queue)
  const reachedAt = $derived(timeline.steps.find(({ step }) => step === 'delivered')?.at)
  const answer = $derived(answerOf(timeline, letterQueues))

  // A resend would leave a message that still waits.
  const isInQueue = $derived(timeline.steps.some(isPresent))
  const right = live(async (signal) => {
    if (!resend || isInQueue) return false
    return await mayResend(queue, resend.event, signal)
  }, ONCE)
</script>

<section aria-label={text.timelineOf(queue)}>
  <div class="row spread head">
    <p>
      <strong>{text.reached(queue, reachedAt && time(reachedAt))}</strong>
      <span class={answer.tone}>{answer.words}</span>
    </p>
    {#if resend && right.data && !isInQueue}
      <button type="button" class="button small" onclick={() => resend.open(queue)}>
        {text.resend.open}
      </button>
    {/if}
  </div>
  <ol class="small">
    {#each timeline.steps as step, index (index)}
      <li>
        {#if step.at}
          <time class="number muted" datetime={step.at} title={step.at}>{time(step.at)}</time>
        {:else}
          <span class="muted">{isPresent(step) ? text.now : '?'}</span>
        {/if}
        {#if step.step === 'unknown'}
          <span class="warn">{text.because(describe(step), whyUnknown(timeline))}</span>
        {:else}
          <span class="step">
            <span>{describe(step)}</span>
            {#if step.queue && step.sequence !== undefined}
              {const message = $derived(text.message(step.queue, step.sequence))}
              <span class="muted">
                {#if isPresent(step)}
                  <a class="link" href={messageLink(step.queue, step.sequence)}>{message}</a>
                {:else}{message}{/if}
                {#if step.receive_count}· {text.receives(step.receive_count)}{/if}
              </span>
            {/if}
          </span>
        {/if}
      </li>
    {/each}
  </ol>
  {#if timeline.gap && isKnown(timeline)}
    <p class="small warn">{text.because(text.stepsMissing, whyUnknown(timeline))}</p>
  {/if}
</section>

<style>
  section {
    display: grid;
    gap: 8px;
    margin-bottom: 10px;
    padding: 10px 12px;
    border: 1px solid var(--line);
    border-radius: 8px;
    overflow-wrap: anywhere;
  }

  .head {
    align-items: start;
  }

  strong {
    display: block;
    font-weight: 600;
  }

  ol {
    display: grid;
    grid-template-columns: max-content minmax(0, 1fr);
    gap: 4px 12px;
    margin: 0;
    padding: 0;
    list-style: none;
  }

  li {
    display: grid;
    grid-column: span 2;
    grid-template-columns: subgrid;
  }

  .step {
    display: flex;
    flex-wrap: wrap;
    column-gap: 10px;
  }

  a.link {
    text-decoration: underline;
    text-underline-offset: 3px;
  }
</style>
