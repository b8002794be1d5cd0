<script lang="ts">
  // What a redo, or its dry run, has found.
  import type { Schemas } from '../../api/client'
  import { whole } from '../../language.svelte'
  import { routingText } from '../../text/routing'
  import PinChanges from '../lookup/PinChanges.svelte'

  let { task }: { task: Schemas['RedoTask'] } = $props()

  const text = $derived(routingText().redo)
  const { events: processed, repeated } = $derived(task.consumed ?? { events: 0, repeated: 0 })
</script>

<div class="result" role="status">
  <p>
    <strong>{text.changed(task.changed, task.processed, task.dry_run)}</strong>
    {#if task.state !== 'done'}<span class="warn">{text.states[task.state]}</span>{/if}
  </p>
  <p class:warn={repeated > 0 && !task.waiting_only}>
    {text.processed(processed)}
    {#if processed && task.waiting_only}{text.leftOut}
    {:else if repeated}{text.repeated(repeated)}{/if}
  </p>
  {#if task.unparked}<p class="small">{text.unparked(task.unparked)}</p>{/if}
  {#if task.failed}<p class="small bad">{text.fails(task.failed)}</p>{/if}
  {#if task.passed_over}<p class="small muted">{text.passedOver(task.passed_over)}</p>{/if}
  {#if task.may_reuse_ids}<p class="warn small">{text.mayReuseIds}</p>{/if}
  <PinChanges changes={task.lookup_changes} />
  {#if task.obstacle}<p class="warn small">{task.obstacle.detail}</p>{/if}
</div>
{#if task.queues.length > 0}
  <table class="list">
    <thead>
      <tr>
        <th>{text.queue}</th>
        <th class="right">{text.retracted}</th>
        <th class="right">{text.consumed}</th>
        <th class="right">{text.sent}</th>
      </tr>
    </thead>
    <tbody>
      {#each task.queues as one, at (at)}
        <tr>
          <td class="grow cut" title={one.queue}>{one.queue ?? '–'}</td>
          <td class="right">{whole(one.recalled)}</td>
          <td class="right">{whole(one.consumed)}</td>
          <td class="right">{whole(one.sent)}</td>
        </tr>
      {/each}
    </tbody>
  </table>
{/if}

<style>
  .result {
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    gap: 4px;
  }

  strong {
    font-weight: 600;
  }
</style>
